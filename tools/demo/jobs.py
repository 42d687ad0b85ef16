# SPDX-License-Identifier: LGPL-2.1-or-later
"""Scenarios in which an administrator starts, stops and moves units: order, placement, data, errors.

Each runs the administrator's commands and checks the nodes' journals. The order of events comes only from
the timestamps of each node's PID 1.
"""

from dataclasses import replace

from demo import journal, setup
from demo.record import Change, Step
from demo.session import START_SEC, STOP_SEC, Session, milliseconds, seconds
from demo.testbed import DB, VIP, WEB
from harness.cluster import NODES

_BROKEN_SETTING = "shared_buffers = plenty\n"
_RETURN_SEC = 30.0
_GO_ON_SEC = 30.0
_POWEROFF_SEC = 90.0
_ITEM = "lantern"


def start_elsewhere(session: Session) -> None:
    """Start web on a node where neither unit belongs."""
    done = session.type("node3", "systemctl", "start", WEB)
    session.promise_status(done)
    found = session.testbed.moments(done.begin)
    gap = session.promise_order(
        found, (DB, Step.STARTED), (WEB, Step.STARTING), "db is active on node1 before web starts on node2"
    )
    beside = journal.gap(found, (VIP, Step.STARTED), (WEB, Step.STARTING), "the address is up before web")
    session.console.promise(beside is not None and beside.usec > 0, "the IP address is up before web starts")
    session.promise_places()
    here = [line for line in session.testbed.messages("node3", WEB, done.begin) if "node2" in line]
    session.console.quote(f"node3, journal of {WEB}: {line}" for line in here[:1])
    session.console.promise(bool(here), "the journal on node3 shows where web runs")
    session.figures.append(("systemctl start web on node3, which first starts db", seconds(done)))
    session.figures.append(
        (
            "  of which PostgreSQL's start-up",
            milliseconds(journal.gap(found, (DB, Step.STARTING), (DB, Step.STARTED), "db starts")),
        )
    )
    session.figures.append(("  of which from db active to web starting", milliseconds(gap)))


def answer_with_data(session: Session) -> None:
    """Ask web over HTTP for a row that has just been written."""
    sql = f"INSERT INTO item VALUES ('{_ITEM}', 7)"
    written = session.testbed.run("node1", setup.psql("--dbname=shop", f"--command={sql}"))
    session.console.command(replace(written, text=f'psql shop -c "{sql}"'))
    session.console.promise(written.status == 0, "a new row is inserted into the table")
    answer = session.console.command(session.testbed.curl())
    session.console.quote(answer.stdout.expandtabs(12).splitlines())
    session.console.promise(
        answer.status == 0 and f"{_ITEM}\t7\n" in answer.stdout,
        f"web's response contains the new row '{_ITEM}'",
    )
    session.figures.append(("an HTTP request that queries PostgreSQL", f"{answer.seconds * 1000:.0f} ms"))


def stop_provider(session: Session) -> None:
    """Stop db where it runs; then start it again."""
    done = session.type("node1", "systemctl", "stop", DB, timeout=STOP_SEC)
    session.promise_status(done)
    gap = session.promise_web_stopped_first(done.begin)
    session.figures.append(("systemctl stop db on node1, which first stops web on node2", seconds(done)))
    session.figures.append(("  of which from web stopped to db stopping", milliseconds(gap)))
    again = session.console.command(
        session.testbed.run("node1", ("systemctl", "start", DB), timeout=START_SEC)
    )
    waited = session.cluster.wait(
        lambda: session.testbed.curl().status == 0, "web answers again", timeout=_RETURN_SEC
    )
    found = session.testbed.moments(again.begin)
    session.console.happened(found, again.begin)
    session.promise_status(again)
    session.promise_order(
        found, (DB, Step.STARTED), (WEB, Step.STARTING), "web starts again automatically, after db"
    )
    session.figures.append(("systemctl start db, until web answers", f"{again.seconds + waited:.2f} s"))


def refuse_with_reason(session: Session) -> None:
    """Let the provider fail, then repair it."""
    session.promise_status(session.type("node1", "systemctl", "stop", DB, timeout=STOP_SEC))
    session.cluster.lab.write("node1", setup.DATABASE_CONF, setup.LISTENING + _BROKEN_SETTING)
    session.console.quote((f"node1, in {setup.DATABASE_CONF}: {_BROKEN_SETTING.strip()}",))
    refused = session.type("node3", "systemctl", "start", WEB)
    session.console.promise(refused.status != 0, "the start of web fails")
    lines = session.testbed.messages("node3", WEB, refused.begin)
    reason = [line for line in lines if DB in line and "node1" in line and "fail" in line]
    session.console.quote(f"node3, journal of {WEB}: {line}" for line in reason[:1])
    session.console.promise(bool(reason), "web's journal on node3 reports that db failed on node1")
    found = session.testbed.moments(refused.begin)
    started = [moment for moment in found if moment.unit == WEB and moment.step is Step.STARTING]
    session.console.promise(not started, "web was not started on any node")
    session.cluster.lab.write("node1", setup.DATABASE_CONF, setup.LISTENING)
    repaired = session.type("node3", "systemctl", "start", WEB)
    session.promise_status(repaired)
    session.promise_places()
    session.figures.append(("systemctl start web, which fails because db fails", seconds(refused)))


def move_group(session: Session) -> None:
    """Move web without naming a node; its address has to go with it."""
    done = session.type("node1", "synodctl", "move", "--wait", WEB)
    session.promise_status(done)
    session.console.quote(done.stderr.splitlines())
    source, session.home = session.home, "node2" if session.home == "node3" else "node3"
    session.console.promise(session.testbed.curl().status == 0, "web answers when the command has returned")
    found = session.testbed.moments(done.begin)
    session.promise_order(
        found,
        (WEB, Step.STOPPED),
        (VIP, Step.STOPPING),
        f"web has stopped on {source} before its IP address is removed",
    )
    session.promise_order(
        found,
        (VIP, Step.STOPPED),
        (VIP, Step.STARTING),
        f"the IP address has left {source} before {session.home} adds it",
    )
    session.promise_order(
        found,
        (VIP, Step.STARTED),
        (WEB, Step.STARTING),
        f"the IP address is up on {session.home} before web starts there",
    )
    session.promise_places()
    session.figures.append(("synodctl move --wait web, which also moves its address", seconds(done)))


def power_off(session: Session) -> None:
    """Switch the provider's node off in the orderly way."""
    done = session.type("node1", "systemctl", "poweroff")
    session.cluster.wait(
        lambda: not session.cluster.lab.is_on("node1"), "node1 is off", timeout=_POWEROFF_SEC
    )
    off = (session.testbed.note("node1", Change.OFF).usec - done.begin) / 1e6
    session.console.happened(session.testbed.moments(done.begin), done.begin)
    gap = session.promise_web_stopped_first(done.begin)
    session.console.promise(True, f"node1 is off {off:.2f} s after the command")
    others = tuple(node for node in NODES if node != "node1")
    session.cluster.wait(
        lambda: session.is_quorate(others) and session.leader() in others,
        "node2 and node3 have a quorum without node1",
        timeout=_GO_ON_SEC,
    )
    session.console.promise(True, f"node2 and node3 keep the quorum; the leader is {session.leader()}")
    session.ask_why("node3", WEB)
    session.figures.append(
        (f"systemctl poweroff on node1, which first stops web on {session.home}", f"{off:.2f} s")
    )
    session.figures.append(("  of which from web stopped to db stopping", milliseconds(gap)))
