# SPDX-License-Identifier: LGPL-2.1-or-later
"""Sends a request to the agent and waits for the reply: the ExecStart= and ExecStop= of Synod's own units.

    synod-wait place UNIT     start UNIT here or on the node it belongs on       (synod-gate@UNIT.service)
    synod-wait want UNIT      wait until UNIT is up on some node                 (synod-await@UNIT.service)
    synod-wait release UNIT   wait until no other node needs this node's UNIT    (synod-hold@UNIT.service)
    synod-wait reload UNIT    wait until the reload has reached the other nodes  (the same, at a reload)
    synod-wait drain          wait until the log lists this node as leaving      (synod-shutdown.service)
    synod-wait unmanaged      wait until the cluster knows that the agent stops  (synod.service)

This program keeps no state, and the agent chooses its exit status. After any failure of the socket it
reconnects and repeats the request, so a restart of the agent has no effect on it.

The protocol uses UTF-8 lines of at most 4096 bytes on the stream socket /run/synod/agent.sock:

    client   VERB UNIT           the only line that the client sends; the last two verbs take no UNIT
    agent    status TEXT         what the request is waiting for; shown by systemctl status
    agent    extend USEC         the next line comes within this time; passed on to systemd, see
                                 EXTEND_TIMEOUT_USEC= in sd_notify(3)
    agent    exit CODE TEXT      the last line: exit with CODE (0 to 255), and log TEXT if there is any

Any other line, or an end of the stream before "exit", is treated as a failure of the socket. A request may
be repeated after any failure, so the agent must handle it idempotently.

If the agent does not reply:

- During boot (no /run/synod/booted), place and want exit with 0 after 5 s. A missing agent must not delay
  the boot, and no unit starts without a grant file. After boot they wait until systemd's own timeout.
- release, reload and drain print the consequence and exit with 1, shortly before systemd would kill them.
- During a shutdown, release and drain start the agent, and wait only 5 s more (docs/safety.md, 4.18).
- unmanaged exits with 0 immediately if the agent's process is gone ($MAINPID), else with 1 after 10 s.

SYNOD_ROOT is prepended to both paths, for tests.
"""

import posix
import sys
from time import monotonic, sleep

from synod.early.agent_call import Connection
from synod.early.notify import notify
from synod.early.paths import BOOTED, root_directory

RETRY_SEC = 0.1
BOOT_SEC = 5
# Each is below TimeoutStopSec= of the unit that runs the verb; only the agent can extend that timeout.
DEADLINES_SEC = {"place": None, "want": None, "release": 55, "reload": 55, "drain": 110, "unmanaged": 10}
LOOK_SEC = 1
"""The interval at which a stop without an agent asks PID 1 whether the machine shuts down."""
SHUTDOWN_SEC = 5
"""The deadline after the attempt to start the agent. PID 1 restarts no agent during a shutdown."""
IS_SHUTTING_DOWN = 'test "$(systemctl is-system-running 2>/dev/null)" = stopping'
# With its dependencies the start would conflict with the shutdown. The stop job then takes the agent's usual
# place in the order of the shutdown, after synod.target.
START_AGENT = (
    "systemctl start --job-mode=ignore-dependencies synod.service"
    " && systemctl stop --no-block --job-mode=replace-irreversibly synod.service"
)
WITH_UNIT = ("place", "want", "release", "reload")
LINE_BYTES_MAX = 4096
GIVEN_UP = {
    "release": "no reply from the agent: stopping {unit}, although units on other nodes may still need it",
    "reload": "no reply from the agent: the reload of {unit} is not propagated to other nodes",
    "drain": "no reply from the agent: shutting down without notifying the cluster",
    "unmanaged": "no reply from the agent: other nodes may take over this node's exclusive units",
}


class Client:
    """Sends a request, repeats it if necessary, and waits for the reply."""

    def __init__(self, verb: str, unit: str) -> None:
        self.verb, self.unit = verb, unit
        self.last_contact = self.looked_at = monotonic()
        self.is_shutting_down = False

    def run(self) -> int:
        """Return the exit status."""
        while True:
            status = self.ask()
            if status is None:
                status = self.alone()
            if status is not None:
                return status
            sleep(RETRY_SEC)

    def alone(self) -> int | None:
        """Return the exit status if the agent has not replied for too long, otherwise None."""
        silence = monotonic() - self.last_contact
        if self.verb in ("place", "want") and silence >= BOOT_SEC and not self.is_booted():
            print("no reply from the agent during boot; continuing without waiting for " + self.unit)
            return 0
        if self.verb in ("release", "drain") and not self.is_shutting_down and self.start_agent():
            return None
        deadline = SHUTDOWN_SEC if self.is_shutting_down else DEADLINES_SEC[self.verb]
        if deadline is not None and silence >= deadline:
            print(GIVEN_UP[self.verb].format(unit=self.unit))
            return 1
        return None

    def start_agent(self) -> bool:
        """Try to start the agent if the machine shuts down; return whether it does."""
        if monotonic() - max(self.last_contact, self.looked_at) < LOOK_SEC:
            return False
        self.looked_at, self.is_shutting_down = monotonic(), posix.system(IS_SHUTTING_DOWN) == 0
        if self.is_shutting_down:
            posix.system(START_AGENT)
            self.last_contact = monotonic()
        return self.is_shutting_down

    def is_booted(self) -> bool:
        """Return whether the agent has recorded the end of the boot."""
        return posix.access(f"{root_directory()}/{BOOTED}", posix.F_OK)

    def ask(self) -> int | None:
        """Send the request once; return the exit status, or None if the connection fails."""
        request = " ".join(filter(None, (self.verb, self.unit))) + "\n"
        # This timeout detects an agent that hangs without closing the socket; every reply restarts it. After
        # boot, a gate without a reply waits for systemd's own timeout.
        timeout_sec = DEADLINES_SEC[self.verb] or (None if self.is_booted() else BOOT_SEC)
        try:
            with Connection(request.encode(), timeout_sec) as agent:
                while True:
                    for line in self.receive(agent):
                        self.last_contact = monotonic()
                        status = self.obey(line.decode("utf-8", "replace"))
                        if status is not None:
                            return status
        except OSError:
            return None

    def receive(self, agent: Connection) -> list[bytes]:
        """Return the agent's next lines, which may be none. Raises OSError."""
        try:
            return agent.receive(LINE_BYTES_MAX)
        except TimeoutError:
            # The boot has ended since the request. A second call would count as an administrator's start.
            if DEADLINES_SEC[self.verb] is None and self.is_booted():
                return []
            raise

    def obey(self, line: str) -> int | None:
        """Handle the agent's line; return the exit status if it is the last. Raises OSError if invalid."""
        word, _, rest = line.partition(" ")
        if word == "status":
            notify("STATUS=" + rest)
        elif word == "extend" and rest.isascii() and rest.isdecimal():
            notify("EXTEND_TIMEOUT_USEC=" + rest)
        elif word == "exit":
            code, _, text = rest.partition(" ")
            if code.isascii() and code.isdecimal() and int(code) <= 255:
                if text:
                    print(text)
                return int(code)
            raise OSError("not an exit status")
        else:
            raise OSError("not a reply")
        return None


def main(arguments: list[str]) -> int:
    """Run the program, and return its exit status."""
    verb = arguments[1] if len(arguments) > 1 else ""
    unit = arguments[2] if len(arguments) > 2 else ""
    if verb not in DEADLINES_SEC or len(arguments) != (3 if verb in WITH_UNIT else 2) or "\n" in unit:
        usage = "usage: synod-wait place|want|release|reload UNIT, synod-wait drain|unmanaged"
        print(usage, file=sys.stderr)
        return 2
    if verb == "unmanaged" and b"MAINPID" not in posix.environ:
        return 0
    return Client(verb, unit).run()
