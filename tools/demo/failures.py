# SPDX-License-Identifier: LGPL-2.1-or-later
"""Scenarios with failures: a service that hangs, killed agents, and a node that loses its power.

The evidence is the client's own log, the journals, and the nodes' processes and addresses; it is never the
cluster's own status.
"""

from collections.abc import Sequence

from demo import setup
from demo.monitor import Sample
from demo.record import Change, Gap, Mark, Moment, Step
from demo.session import STOP_SEC, Session, seconds
from demo.testbed import DB, UNITS, VIP, WEB
from harness.cluster import NODES, clock
from harness.witness import silence
from harness.witness.copies import overlaps
from synod.base.errors import SynodError

_AGENT_SEC = 30.0
_SERVED_SEC = 10.0
_TAKEOVER_SEC = 30.0
_SILENCE_SEC = 4.0
"""Far below the seven seconds that it takes without a fence device; on a machine that others use as well."""
_BOOT_SEC = 60.0
_LOOKS = 15
"""How often all nodes are looked at after the lost one has come back, before it counts as settled."""
_KILL = ("systemctl", "kill", "--kill-whom=main", "--signal=SIGKILL", "synod.service")
_ITEM = "mirror"


def hang(session: Session) -> None:
    """Suspend web's process, which systemd does not notice."""
    testbed, console, node = session.testbed, session.console, session.home
    old = session.cluster.invocation(node, WEB)
    done = console.command(testbed.run(node, ("systemctl", "kill", "--signal=SIGSTOP", WEB)))
    took = session.cluster.wait(
        lambda: session.cluster.invocation(node, WEB) not in ("", old) and testbed.curl().status == 0,
        "web has started again and answers",
        timeout=_TAKEOVER_SEC,
    )
    moments = testbed.moments(done.begin)
    console.happened(moments, done.begin)
    cause = [line for line in testbed.messages(node, WEB, done.begin) if "health check failed" in line]
    console.quote(f"{node}, journal of {WEB}: {line}" for line in cause[:1])
    console.promise(bool(cause), "web's journal names the health check as the cause")
    console.promise({moment.unit for moment in moments} == {WEB}, "only web was restarted")
    session.figures.append(("web hangs, until it answers again", f"{took:.2f} s"))


def kill_agents(session: Session) -> None:
    """Kill the agent beside web and the leader's, with SIGKILL."""
    testbed, console = session.testbed, session.console
    leader = session.leader()
    console.promise(leader != "", f"the cluster has a leader: {leader}")
    victims = tuple(dict.fromkeys(("node2", leader if leader != "node2" else "node1")))
    before, agents = _running(session), _agents(session)
    begin = clock()
    for victim in victims:
        role = "the leader's agent" if victim == leader else "the agent"
        console.command(testbed.run(victim, _KILL))
        console.quote((f"{role} on {victim} was killed",))
    back = session.cluster.wait(
        lambda: _are_replaced(session, victims, agents) and session.is_quorate(),
        "new agents run and the cluster is quorate",
        timeout=_AGENT_SEC,
    )
    console.promise(_running(session) == before, "no unit was restarted: same invocation IDs and PIDs")
    touched = testbed.moments(begin)
    console.happened(touched, begin)
    console.promise(not touched, "systemd neither started nor stopped db, web or the address")
    session.promise_answers(begin)
    console.promise(True, f"the cluster is quorate again, {back:.2f} s after the kill")
    session.figures.append(("SIGKILL of two agents, until the cluster is quorate", f"{back:.2f} s"))
    session.promise_status(session.type("node2", "systemctl", "stop", WEB, timeout=STOP_SEC))
    started = session.type("node3", "systemctl", "start", WEB)
    session.promise_status(started)
    session.promise_places()
    session.figures.append(("systemctl start web on node3, after the agents' restart", seconds(started)))


def lose_power(session: Session) -> None:
    """Cut the power of web's node."""
    testbed, console, victim = session.testbed, session.console, session.home
    session.monitor.start()
    session.cluster.wait(
        lambda: _is_served(session, clock() - 1_000_000), "the client is served", timeout=_SERVED_SEC
    )
    console.quote((f"the leader is {session.leader()}; cutting the power: synodctl lab kill {victim}",))
    loss = testbed.cut_power(victim)
    # A request that was made when the node was dead cannot have been answered by it.
    dead = clock()
    session.cluster.wait(
        lambda: _is_served(session, dead), "the client is served again", timeout=_TAKEOVER_SEC
    )
    session.home = "node3"
    moments, marks = testbed.moments(loss.usec), testbed.marks(loss.usec)
    console.happened(sorted((*moments, *marks), key=lambda event: event.usec), loss.usec)
    _promise_proof(session, marks, moments)
    session.promise_order(
        moments,
        (VIP, Step.STARTED),
        (WEB, Step.STARTING),
        "the IP address is up on node3 before web starts there",
    )
    session.promise_places()
    console.promise(all(moment.unit != DB for moment in moments), "db kept running")
    missed = _silence(session, loss)
    text = f"the HTTP client got no response for {missed.seconds:.2f} s (limit: {_SILENCE_SEC:g} s)"
    console.promise(missed.seconds < _SILENCE_SEC, text)
    session.figures.append(("HTTP outage after node2 loses power", f"{missed.seconds:.2f} s"))
    _promise_data(session)
    said = session.ask_why("node3", WEB)
    console.promise(
        f"{WEB} runs on node3" in said and f"{victim} " in said and "fenced" in said,
        f"synodctl why shows that web runs on node3 and that {victim} is fenced",
    )


def come_back(session: Session) -> None:
    """Give the node its power again."""
    testbed, console, victim = session.testbed, session.console, "node2"
    before = _running(session)
    power = testbed.restore_power(victim)
    session.cluster.wait(session.cluster.is_settled, f"{victim} is a member again", timeout=_BOOT_SEC)
    online = testbed.note(victim, Change.ONLINE)
    took = (online.usec - power.usec) / 1e6
    session.cluster.wait(
        lambda: bool(_skipped(session, victim, power)),
        f"systemd on {victim} has skipped web at boot",
        timeout=_BOOT_SEC,
    )
    samples = session.monitor.samples
    enough = len(samples) + _LOOKS
    session.cluster.wait(lambda: len(samples) >= enough, "all nodes are sampled", timeout=_BOOT_SEC)
    session.monitor.stop()
    happened: list[Moment | Mark] = [*testbed.moments(power.usec), *testbed.marks(power.usec)]
    console.happened(sorted(happened, key=lambda event: event.usec), power.usec)
    console.promise(True, f"{victim} has booted and is a member again after {took:.2f} s")
    console.promise(True, f"web is enabled on {victim}, but systemd skipped it at boot")
    _promise_one_copy(session, samples)
    console.promise(_running(session) == before, "no unit was restarted: same invocation IDs and PIDs")
    session.promise_answers(power.usec)
    said = session.ask_why(victim, WEB)
    console.promise(
        f"{WEB} runs on node3" in said and "100 Prefer=node2:100" in said,
        f"synodctl why shows that {victim} is preferred, but web stays on node3",
    )
    session.figures.append(("power-on of node2, until it is a member again", f"{took:.2f} s"))


def _promise_proof(session: Session, marks: Sequence[Mark], moments: Sequence[Moment]) -> None:
    """Hold the takeover to the proof by the device: nothing starts before it."""
    proof = next(
        (mark for mark in marks if mark.change is Change.FENCED and "fence device" in mark.reason), None
    )
    first = next((moment for moment in moments if moment.step is Step.STARTING), None)
    text = "node2 is confirmed off before any unit starts on node3"
    session.console.order(Gap(first=proof, then=first, text=text) if proof and first else None, text)


def _promise_data(session: Session) -> None:
    """Hold web in its new place to what the database says now."""
    sql = f"INSERT INTO item VALUES ('{_ITEM}', 1)"
    written = session.testbed.run("node1", setup.psql("--dbname=shop", f"--command={sql}"))
    answer = session.console.command(session.testbed.curl())
    session.console.quote(answer.stdout.expandtabs(12).splitlines())
    session.console.promise(
        written.status == 0 and answer.status == 0 and f"{_ITEM}\t1\n" in answer.stdout,
        f"web's response from node3 contains the new row '{_ITEM}'",
    )


def _promise_one_copy(session: Session, samples: Sequence[Sample]) -> None:
    """Hold the cluster to one copy, by what was seen and by what the journals say."""
    places = [place for sample in samples for place in (sample.runs_on, sample.is_address_of)]
    is_moved = bool(samples) and (samples[0].runs_on, samples[-1].runs_on) == (("node2",), ("node3",))
    session.console.promise(
        is_moved and all(len(nodes) < 2 for nodes in places),
        f"{len(samples)} samples since the power loss show no second instance",
    )
    doubles = overlaps(session.cluster.copies(UNITS, session.begin))
    session.console.quote(str(double) for double in doubles)
    session.console.promise(not doubles, "the journals show no second instance since scenario 1")


def _silence(session: Session, loss: Mark) -> silence.Silence:
    """Return, and remember for the picture, how long the client had no answer."""
    replies = sorted(request.end for request in session.requests(0) if request.is_answered)
    found = silence.longest(replies, loss.usec)
    if found is None:
        raise SynodError("the HTTP client got no response before the power loss")
    session.console.silence(found)
    return found


def _is_served(session: Session, since: int) -> bool:
    return any(request.is_answered for request in session.requests(since))


def _skipped(session: Session, node: str, since: Mark) -> list[Moment]:
    return [
        moment
        for moment in session.testbed.moments(since.usec)
        if (moment.node, moment.unit, moment.step) == (node, WEB, Step.SKIPPED)
    ]


def _running(session: Session) -> dict[str, tuple[str, ...]]:
    places, names = ((DB, "node1"), (VIP, session.home), (WEB, session.home)), ("InvocationID", "MainPID")
    return {
        f"{node} {unit}": tuple(session.cluster.property(node, unit, name) for name in names)
        for unit, node in places
    }


def _agents(session: Session) -> dict[str, str]:
    return {node: session.cluster.property(node, "synod.service", "InvocationID") for node in NODES}


def _are_replaced(session: Session, victims: tuple[str, ...], before: dict[str, str]) -> bool:
    now = _agents(session)
    active = session.testbed.states("synod.service")
    return all(state == "active" for state in active.values()) and all(
        now[victim] != before[victim] for victim in victims
    )
