#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# libfaketime 0.9.10: with FAKETIME_DONT_FAKE_MONOTONIC=1, a timed wait on the monotonic clock is still shifted.
#
# Guess, from the variable's name: a clock skew of +5h changes only the time of day.
# Behaviour: pthread_cond_timedwait() on CLOCK_MONOTONIC times out at once. CPython waits for its global lock in
# that way, so a daemon with threads uses much more CPU time, and a test of clock skew sees missed heartbeats.
# FAKETIME_FORCE_MONOTONIC_FIX=0 restores the wait.
# Seen: "default: a wait of 2 s took 0 s" and "without the fix: a wait of 2 s took 2 s".
# That variable does not help timerfd_settime(), which systemd's event loop uses. The offset is subtracted from an
# absolute monotonic time, so the call fails until the uptime exceeds the offset. Seen: "timerfd: EINVAL".
#
# Run on Debian 12 with python3. The script fails if the behaviour has changed.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get -qq -o APT::Sandbox::User=root download libfaketime=0.9.10-2.1
dpkg-deb --extract ./*.deb root

cat >wait.py <<'END'
import ctypes, time
libc = ctypes.CDLL(None)
attributes, condition, mutex = (ctypes.create_string_buffer(128) for _ in range(3))
libc.pthread_condattr_init(attributes)
libc.pthread_condattr_setclock(attributes, time.CLOCK_MONOTONIC)
libc.pthread_cond_init(condition, attributes)
libc.pthread_mutex_lock(mutex)
begin = time.monotonic_ns()
libc.pthread_cond_timedwait(condition, mutex, (ctypes.c_long * 2)(*divmod(begin + 2 * 10**9, 10**9)))
print(f"a wait of 2 s took {(time.monotonic_ns() - begin) // 10**9} s")
END
shifted() {
    env LD_PRELOAD="$(echo "$work"/root/usr/lib/*/faketime/libfaketime.so.1)" FAKETIME=+5h \
        FAKETIME_DONT_FAKE_MONOTONIC=1 "$@" /usr/bin/python3 wait.py
}
echo "default: $(shifted)" | grep 'took 0 s'
echo "without the fix: $(shifted FAKETIME_FORCE_MONOTONIC_FIX=0)" | grep 'took 2 s'

cat >wait.py <<'END'
import ctypes, errno, time
libc, TFD_TIMER_ABSTIME = ctypes.CDLL(None, use_errno=True), 1
timer = libc.timerfd_create(time.CLOCK_MONOTONIC, 0)
expiry = (ctypes.c_long * 4)(0, 0, int(time.monotonic()) + 2, 0)
print(errno.errorcode[ctypes.get_errno()] if libc.timerfd_settime(timer, TFD_TIMER_ABSTIME, expiry, None) else "set")
END
echo "timerfd: $(shifted FAKETIME_FORCE_MONOTONIC_FIX=0 FAKETIME=+0)" | grep ': set'
echo "timerfd: $(shifted FAKETIME_FORCE_MONOTONIC_FIX=0 FAKETIME=+10y)" | grep EINVAL
