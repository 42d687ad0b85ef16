#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# dbus-fast 1.84.2 and dbus-next 0.2.3: a full send buffer ends the connection to the bus.
#
# Guess: an asyncio client queues its messages until the socket is writable again. We had relied on that, until a test
# with many jobs lost its connection on a busy machine.
# Behaviour: the writer waits after a partial write, but treats EAGAIN like any other error and closes the connection.
# A small message is written whole or not at all, so a burst of calls to a bus that is slow to read is enough.
# Seen: "dbus_fast: disconnected by BlockingIOError", and the same for dbus_next.
#
# Run on Debian 12 with dbus-daemon. The script fails if the behaviour has changed.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get -qq -o APT::Sandbox::User="$(id -un)" download python3-dbus-fast=1.84.2-1+b1 python3-dbus-next=0.2.3-3
for deb in *.deb; do dpkg-deb --extract "$deb" root; done

cat >burst.py <<'END'
import asyncio, importlib, signal, subprocess, sys

async def burst(name, daemon):
    library, aio = importlib.import_module(name), importlib.import_module(f"{name}.aio")
    bus = await aio.MessageBus(bus_address=daemon.stdout.readline().strip()).connect()
    daemon.send_signal(signal.SIGSTOP)  # stands for a bus that gets no processor time
    sent = []
    while len(sent) < 2000 and bus.connected:
        sent.append(bus.send(library.Message.new_signal("/", "org.example.Test", "Tick")))
    asyncio.gather(*sent, return_exceptions=True)
    try:
        await asyncio.wait_for(bus.wait_for_disconnect(), 5)
    except BlockingIOError:
        print(f"{name}: disconnected by BlockingIOError")

command = ["dbus-daemon", "--session", "--print-address", f"--address=unix:path={sys.argv[2]}"]
with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as daemon:
    try:
        asyncio.run(burst(sys.argv[1], daemon))
    finally:
        daemon.kill()
END
for name in dbus_fast dbus_next; do
    PYTHONPATH=root/usr/lib/python3/dist-packages timeout 60 /usr/bin/python3 -S burst.py "$name" "$work/$name" 2>errors |
        grep "disconnected by" || { cat errors; exit 1; }
done
