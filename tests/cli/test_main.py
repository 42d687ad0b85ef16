# SPDX-License-Identifier: LGPL-2.1-or-later
import os
import pty
import re
import signal
import socket
import subprocess
import sys
import threading
from base64 import b64encode
from pathlib import Path

import click
import pytest

from synod import __version__
from synod.api.replies import (
    Explanation,
    Founded,
    Joined,
    MemberStatus,
    NodeInfo,
    Quorum,
    Status,
    UnitDetails,
    UnitInfo,
)
from synod.base.exits import ExitStatus
from synod.cli.main import SECTIONS, VERBS, run
from synod.cli.main import synodctl as verbs
from synod.model.snapshot import encode_state
from synod.model.state import ClusterState
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final

CHANGES = {
    ("start", "db"): ("start", {"unit": "db.service", "wait": False}),
    ("start", "db.service", "--wait"): ("start", {"unit": "db.service", "wait": True}),
    ("stop", "a@b.socket"): ("stop", {"unit": "a@b.socket", "wait": False}),
    ("stop", "--wait", "db"): ("stop", {"unit": "db.service", "wait": True}),
    ("restart", "db"): ("restart", {"unit": "db.service"}),
    ("restart", "db", "--wait"): ("restart", {"unit": "db.service"}),
    ("restart", "db", "--rolling"): ("restart", {"unit": "db.service", "rolling": True}),
    ("reload", "db"): ("reload", {"unit": "db.service"}),
    ("move", "db", "node2"): ("move", {"unit": "db.service", "node": "node2", "wait": False}),
    ("move", "db", "--wait"): ("move", {"unit": "db.service", "node": None, "wait": True}),
    ("adopt", "db", "--from", "node2"): ("adopt", {"unit": "db.service", "node": "node2"}),
    ("drain", "node2"): ("drain", {"node": "node2", "wait": False}),
    ("drain", "node2", "--wait"): ("drain", {"node": "node2", "wait": True}),
    ("set-role", "node2", "voter"): ("set-role", {"node": "node2", "role": "voter"}),
    ("undrain", "node2"): ("undrain", {"node": "node2"}),
    ("fence", "node2", "--yes"): ("fence", {"node": "node2", "action": None, "force": False}),
    ("confirm-off", "node2", "--yes"): ("confirm-off", {"node": "node2"}),
    ("set-parent", "--reset", "node2"): ("set-parent", {"nodes": ["node2"]}),
    ("remove", "node2"): ("remove", {"node": "node2"}),
    ("set-attribute", "node2", "rack", "r1"): (
        "set-attribute", {"node": "node2", "name": "rack", "value": "r1"}),
    ("set-attribute", "node2", "rack", ""): (
        "set-attribute", {"node": "node2", "name": "rack", "value": ""}),
    ("set-attribute", "--runtime", "node2", "lag", "3"): (
        "set-attribute", {"node": "node2", "name": "lag", "value": "3", "runtime": True}),
    ("ticket", "grant", "booth:north"): ("ticket", {"ticket": "booth:north", "verb": "grant"}),
    ("ticket", "grant", "db", "--force"): ("force-ticket", {"ticket": "db", "verb": "grant"}),
    ("ticket", "move", "db", "south"): ("ticket", {"ticket": "db", "verb": "move", "site": "south"}),
    ("ticket", "set", "db", "--prefer=", "--acquire-after=0"): (
        "set-ticket",
        {"ticket": "db", "preferred": [""], "conditions": [], "acquire_after_usec": 0, "expiry_usec": None},
    ),
    ("site", "remove", "south"): ("site-remove", {"site": "south"}),
    ("site", "leave"): ("site-leave", {"force": False}),
    ("ticket", "standby", "north"): ("ticket", {"ticket": "north", "verb": "standby"}),
    ("reset-failed",): ("reset-failed", {"units": []}),
    ("reset-failed", "db", "a.mount"): ("reset-failed", {"units": ["db.service", "a.mount"]}),
    ("acknowledge", "7", "9"): ("acknowledge", {"ids": [7, 9]}),
    ("acknowledge", "--all"): ("acknowledge", {"ids": []}),
    ("pause",): ("pause", {}),
    ("set-property", "Strategy=balanced"): ("set-property", {"name": "Strategy", "value": "balanced"}),
    ("set-property", "Strategy="): ("set-property", {"name": "Strategy", "value": ""}),
    ("resume",): ("resume", {}),
    ("poweroff", "--all"): ("poweroff", {}),
    ("poweroff", "--all", "--force"): ("poweroff", {"force": True}),
    ("leave",): ("leave", {}),
    ("token",): ("token", {}),
    ("token", "--role=witness", "--ttl=2s"): ("token", {"role": "witness", "ttl_usec": 2_000_000}),
    ("rotate-keys",): ("rotate-keys", {}),
    ("revoke-token", "t7kqy2ab.secret.authority"): ("revoke-token", {"id": "t7kqy2ab"}),
    ("init", "--name", "demo"): ("init", {"cluster": "demo", "address": None, "port": None}),
    ("init", "--name=demo", "--address=[fd00::1]:99"): (
        "init", {"cluster": "demo", "address": "fd00::1", "port": 99}),
    ("join", "node1", "--token", "T"): (
        "join", {"address": "node1", "port": None, "token": "T", "role": "automatic", "own_address": None}),
    ("join", "node1", "--token", "T", "--force"): ("join", {
        "address": "node1", "port": None, "token": "T", "role": "automatic", "own_address": None,
        "force": True}),
    ("join", "node1:99", "--token", "T", "--role=witness", "--address=192.0.2.7"): ("join", {
        "address": "node1", "port": 99, "token": "T", "role": "witness", "own_address": "192.0.2.7"}),
}  # fmt: skip
IMAGE = b64encode(encode_state(ClusterState())).decode()
QUERIES = {
    ("list-units",): ("list-units", {}, []),
    ("list-nodes",): ("list-nodes", {}, []),
    ("list-tokens",): ("list-tokens", {}, []),
    ("list-dependencies",): ("list-dependencies", {}, []),
    ("dot",): ("list-dependencies", {}, []),
    ("list-locks",): ("list-locks", {}, []),
    ("list-sites",): ("list-sites", {}, []),
    ("list-tickets",): ("list-tickets", {}, []),
    ("quorum",): ("quorum", {}, complete(Quorum, {"quorate": True, "voters": []})),
    ("status",): (
        "status",
        {},
        complete(Status, {"member": True, "quorate": True, "nodes": [], "units": [], "alarms": []}),
    ),
    ("status", "db"): (
        "show",
        {"unit": "db.service"},
        complete(UnitDetails, {"instances": [{"node": "n", "state": "active"}]}),
    ),
    ("is-active", "db"): (
        "show",
        {"unit": "db.service"},
        complete(UnitDetails, {"instances": [{"node": "n", "state": "active"}]}),
    ),
    ("inventory",): (
        "status",
        {},
        complete(Status, {"member": True, "is_current": True, "nodes": [], "units": []}),
    ),
    ("show", "db"): ("show", {"unit": "db.service"}, complete(UnitDetails, {})),
    ("get-attribute", "n"): (
        "list-nodes",
        {},
        complete(list[NodeInfo], [{"name": "n", "attributes": {"rack": "r1"}}]),
    ),
    ("check-attribute", "!a=1"): (
        "status",
        {},
        complete(Status, {"node": "n", "nodes": [{"name": "n", "attributes": {}}]}),
    ),
    ("plan",): ("state", {"units": []}, {"node": "n", "active": [], "image": IMAGE}),
    ("-q", "rebalance"): ("state", {}, {"node": "n", "active": [], "image": IMAGE}),
    ("why", "db"): ("why", {"unit": "db.service"}, complete(Explanation, {"text": "because", "nodes": {}})),
}


@pytest.mark.parametrize(
    ("words", "status"),
    [
        ("up>0 !up>1", 0),
        ("up>0 up>1", 1),
        ("!up=1", 1),
        ("unset>=0", 1),
        ("!unset<1", 0),
        ("up", 2),
    ],
)
def test_check_attribute(agent: ScriptedAgent, synodctl: Synodctl, words: str, status: int) -> None:
    nodes = [{"name": f"n{number}", "attributes": {"up": str(number)}} for number in range(3)]
    agent.answers(final(data=complete(Status, {"node": "n1", "nodes": nodes})))
    assert synodctl("check-attribute", *words.split()).status == status


@pytest.mark.parametrize(
    ("units", "printed", "status"),
    [
        ("failed,active", "active", 0),
        ("failed reloading", "failed reloading", 0),
        ("activating inactive", "activating inactive", 3),
        ("absent inactive", "inactive inactive", 3),
        ("absent", "inactive", 4),
        ("unknown,failed", "unknown", 4),
    ],
)
def test_is_active(agent: ScriptedAgent, synodctl: Synodctl, units: str, printed: str, status: int) -> None:
    def reply(states: str) -> bytes:
        if states == "absent":
            return final(ExitStatus.NO_SUCH_UNIT, "it is unknown")
        instances = [{"state": state} for state in states.split(",")]
        return final(data=complete(UnitDetails, {"health": "ok", "instances": instances}))

    for options, lines in ((), printed.split()), (("-q",), []):
        agent.answers(*map(reply, units.split()))
        ran = synodctl("is-active", *options, *(f"u{number}" for number, _ in enumerate(units.split())))
        assert (ran.status, ran.out.split()) == (status, lines)


@pytest.mark.parametrize("words", CHANGES, ids=" ".join)
def test_every_change_asks_for_it_and_ends_with_0(
    agent: ScriptedAgent, synodctl: Synodctl, words: tuple[str, ...]
) -> None:
    agent.answers(final(data=complete(Founded, {}) | complete(Joined, {})))
    assert synodctl(*words).status == 0
    method, params = CHANGES[words]
    assert agent.heard == [{"method": method, "params": params}]


@pytest.mark.parametrize("words", QUERIES, ids=" ".join)
def test_every_query_asks_for_it_and_ends_with_0(
    agent: ScriptedAgent, synodctl: Synodctl, words: tuple[str, ...]
) -> None:
    method, params, data = QUERIES[words]
    agent.answers(final(data=data))
    ran = synodctl(*words)
    assert (ran.status, ran.err) == (0, "")
    assert agent.heard == [{"method": method, "params": params}]


@pytest.mark.parametrize("words", [*CHANGES, *QUERIES], ids=" ".join)
def test_every_verb_passes_a_refusal_on(
    agent: ScriptedAgent, synodctl: Synodctl, words: tuple[str, ...]
) -> None:
    agent.answers(final(ExitStatus.NOT_QUORATE, "no majority of voters answers; nothing was changed"))
    ran = synodctl(*words)
    assert (ran.status, ran.out) == (8, "")
    assert ran.err == "synodctl: no majority of voters answers; nothing was changed\n"


@pytest.mark.parametrize("words", [*CHANGES, *QUERIES], ids=" ".join)
def test_every_verb_without_an_agent_is_exit_7(
    root: Path, synodctl: Synodctl, words: tuple[str, ...]
) -> None:
    ran = synodctl(*words)
    assert (ran.status, ran.out) == (7, "")
    assert ran.err == (
        "synodctl: the agent of this node is not running; start it with: systemctl start synod.service\n"
    )


@pytest.mark.parametrize("words", CHANGES, ids=" ".join)
def test_every_change_that_breaks_off_is_unknown(
    agent: ScriptedAgent, synodctl: Synodctl, words: tuple[str, ...]
) -> None:
    agent.answers(b"")
    ran = synodctl(*words)
    assert (ran.status, ran.out) == (75, "")
    assert ran.err.count("\n") == 1


@pytest.mark.parametrize("words", QUERIES, ids=" ".join)
def test_every_query_that_breaks_off_is_exit_7(
    agent: ScriptedAgent, synodctl: Synodctl, words: tuple[str, ...]
) -> None:
    agent.answers(b"")
    assert synodctl(*words).status == 7


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        ((), "Missing command; try: synodctl --help"),
        (("begin", "db"), "No such command 'begin'; try: synodctl --help"),
        (("start",), "Missing argument 'UNIT...'; try: synodctl start --help"),
        (
            ("start", "a b"),
            "Invalid value for 'UNIT...': 'a b' is not a unit name; try: synodctl start --help",
        ),
        (
            ("move", "db", "n.a"),
            "Invalid value for '[NODE]': 'n.a' is not a node name (a host name without its "
            "domain); try: synodctl move --help",
        ),
        (
            ("ticket", "grant", "a b"),
            "Invalid value for 'TICKET': 'a b' is not a ticket name (up to 63 "
            "letters, digits and _.:-); try: synodctl ticket grant --help",
        ),
        (
            ("set-property", "Strategy"),
            "Invalid value for 'NAME=VALUE': write Strategy=VALUE; Strategy= resets "
            "it; try: synodctl set-property --help",
        ),
        (
            ("set-property", "Speed=9"),
            "Invalid value for 'NAME=VALUE': 'Speed' is not a cluster property; "
            "use one of: Strategy, VoterReplaceSec, InhibitMaxSec, FenceLostNodes, "
            "FenceProof, VotersMin; try: synodctl set-property --help",
        ),
        (
            ("set-property", "VoterReplaceSec=0"),
            "Invalid value for 'NAME=VALUE': '0' is invalid for "
            "VoterReplaceSec=; use a time span from 1s to 4 weeks, or "
            "infinity; try: synodctl set-property --help",
        ),
        (("acknowledge",), "give either the IDs of alarms or --all; 'synodctl status' shows the IDs"),
        (("init",), "Missing option '--name'; try: synodctl init --help"),
        (
            ("join", "h:x", "--token", "T"),
            "Invalid value for 'ADDR': 'h:x' is not an address; write HOST, "
            "HOST:PORT, or [IPv6]:PORT; try: synodctl join --help",
        ),
        (
            ("join", "h", "--token", "T", "--address", "192.0.2.1:5"),
            "a node that joins listens on the default port; give --address without a port",
        ),
        (
            ("list-units", "--timeout=0"),
            "Invalid value for '--timeout': '0' is not a time span above 0 and up "
            "to 4 weeks; try: synodctl list-units --help",
        ),
        (("lab",), "Missing command; try: synodctl lab --help"),
    ],
)
def test_usage_errors_are_one_line_and_exit_2(
    root: Path, synodctl: Synodctl, words: tuple[str, ...], reason: str
) -> None:
    ran = synodctl(*words)
    assert (ran.status, ran.out, ran.err) == (2, "", f"synodctl: {reason}\n")


@pytest.mark.parametrize("words", [("list-units", "--josn"), ("list-units", "--json=long"), ("bounds", "x")])
def test_other_usage_errors_are_one_line_too(root: Path, synodctl: Synodctl, words: tuple[str, ...]) -> None:
    """Their wording is click's, and differs between its releases."""
    ran = synodctl(*words)
    assert (ran.status, ran.err.count("\n")) == (2, 1)
    assert ran.err.endswith((f"; try: synodctl {words[0]} --help\n", "--json?\n", "'--json'?\n"))
    assert "?;" not in ran.err


def test_the_text_of_a_success_is_talk(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(final(text="node2 is being drained"))
    assert synodctl("drain", "node2").err == "node2 is being drained\n"
    assert synodctl("drain", "node2", "--quiet").err == ""


def test_progress_is_shown_to_who_waits_or_asks_for_it(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(b'{"status": "db.service waits for vip.service"}\n' + final())
    line = "db.service waits for vip.service\n"
    assert synodctl("start", "db", "--wait").err == line
    assert synodctl("start", "db", "-v").err == line
    assert synodctl("-v", "start", "db").err == line
    assert synodctl("start", "db").err == ""
    assert synodctl("start", "db", "--wait", "-q").err == ""


def test_an_answer_cannot_take_over_the_terminal(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(final(1, "red \x1b[31m\nand a \ud800 second line"))
    ran = synodctl("stop", "db")
    assert ran.err == "synodctl: red \\x1b[31m and a \\xd800 second line\n"


def test_init_again_says_so_and_prints_the_command_alone(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    command = "synodctl join 192.0.2.1:8470 --token-file - <<END\nT\nEND"
    agent.answers(final(data=complete(Founded, {"token": "T", "join": command, "already": True})))
    ran = synodctl("init", "--name", "demo")
    assert ran.out == f"{command}\n"
    assert "already a member of the cluster 'demo'" in ran.err


@pytest.mark.parametrize(("already", "is_what"), [(False, "is now"), (True, "is already")])
def test_join_says_which_cluster_it_is(
    agent: ScriptedAgent, synodctl: Synodctl, already: bool, is_what: str
) -> None:
    agent.answers(final(data=complete(Joined, {"cluster": "demo", "already": already})))
    ran = synodctl("join", "node1", "--token", "T")
    assert (ran.out, ran.err) == ("", f"This node {is_what} a member of the cluster 'demo'.\n")


@pytest.mark.parametrize("data", [None, 1, "text", [1], [[]], {"units": 1}])
def test_a_list_of_another_shape_is_not_understood(
    agent: ScriptedAgent, synodctl: Synodctl, data: object
) -> None:
    agent.answers(final(data=data))
    ran = synodctl("list-units")
    assert (ran.status, ran.out) == (1, "")
    assert "cannot parse the agent's reply; the agent may run a different version" in ran.err


def test_version(synodctl: Synodctl) -> None:
    assert synodctl("--version").out == f"synodctl {__version__}\n"


@pytest.mark.parametrize("words", ["--help --verbose", "-v -h", "-hv"])
def test_verbose_help_names_every_verb(synodctl: Synodctl, words: str) -> None:
    out = synodctl(*words.split()).out
    with click.Context(verbs) as context:
        names = verbs.list_commands(context)
        for name in names:
            assert getattr(verbs.get_command(context, name), "name", None) == name
            assert f"\n  {name} " in out
    assert len(names) == sum(map(len, SECTIONS.values()))
    assert "Usage: synodctl start" in synodctl("start", "-h").out


def test_help_opens_with_a_dozen_verbs(synodctl: Synodctl) -> None:
    first = synodctl("--help").out.split("\n\n")[2]
    names = re.findall(r"^  (\S+)", first, re.MULTILINE)
    assert (first.splitlines()[0], names[0], len(names)) == ("Everyday verbs:", "init", 12)


def test_help_has_a_line_for_each_topic_and_says_how_to_see_the_rest(synodctl: Synodctl) -> None:
    topics, hint, options = synodctl("--help").out.split("\n\n")[3:]
    assert [line.split("  ")[1] for line in topics.splitlines()[1:]] == list(SECTIONS)
    assert "synodctl --help --verbose" in " ".join(hint.split())
    assert options.startswith("Options:")


@pytest.mark.parametrize("words", ["pause", "resume", "undrain b", "remove b", "stop --wait db"])
def test_a_change_says_that_it_is_done(agent: ScriptedAgent, synodctl: Synodctl, words: str) -> None:
    assert synodctl(*words.split()).err.count("\n") == 1
    assert synodctl("-q", *words.split()).err == ""


def test_the_line_in_help_is_the_verbs_own() -> None:
    with click.Context(verbs) as context:
        for name, (_, line) in VERBS.items():
            command = verbs.get_command(context, name)
            assert command is not None
            assert command.get_short_help_str(limit=200) == line


# As a process


def program(*words: str, **options: object) -> "subprocess.Popen[str]":
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    return subprocess.Popen(
        (sys.executable, "-m", "synod", *words),
        env=environment,
        text=True,
        stderr=subprocess.PIPE,
        **options,
    )  # type: ignore[call-overload,no-any-return]


def test_interrupt_is_130_and_quiet(agent: ScriptedAgent) -> None:
    asked, over = threading.Event(), threading.Event()

    def wait(_: socket.socket) -> None:
        asked.set()
        over.wait(20)

    agent.answers(wait)
    # A background job of a shell without job control ignores SIGINT, and hands that on.
    inherited = signal.signal(signal.SIGINT, signal.default_int_handler)
    process = program("start", "db", "--wait")
    signal.signal(signal.SIGINT, inherited)
    try:
        assert asked.wait(20)
        process.send_signal(signal.SIGINT)
        _, err = process.communicate(timeout=20)
    finally:
        over.set()
        process.kill()
    assert process.returncode == 130
    assert err.strip() == ""


def test_a_reader_that_leaves_ends_it_quietly(agent: ScriptedAgent) -> None:
    units = [{"unit": f"u{n:0200}.service"} for n in range(1000)]  # more than a pipe holds
    agent.answers(final(data=complete(list[UnitInfo], units)))
    process = program("list-units", stdout=subprocess.PIPE)
    assert process.stdout is not None
    process.stdout.close()
    assert process.stderr is not None
    assert process.stderr.read() == ""
    assert process.wait(20) == -signal.SIGPIPE


@pytest.mark.parametrize("words", [("list-units",), ("--help",)])
def test_a_full_disk_is_one_line(agent: ScriptedAgent, words: tuple[str, ...]) -> None:
    agent.answers(final(data=[]))
    with Path("/dev/full").open("w") as full:
        process = program(*words, stdout=full)
        _, err = process.communicate(timeout=20)
    assert process.returncode == 1
    assert err.startswith("synodctl: ")
    assert err.count("\n") == 1


def test_colours_on_a_terminal_only(agent: ScriptedAgent) -> None:
    agent.answers(final(data=complete(list[NodeInfo], [{"name": "node1", "state": "lost"}])))
    ours, theirs = pty.openpty()
    try:
        process = program("list-nodes", "--no-legend", stdout=theirs)
        process.communicate(timeout=20)
        os.close(theirs)
        text = os.read(ours, 4096).decode()
    finally:
        os.close(ours)
    assert "\x1b[31m\x1b[1mlost" in text


def test_what_list_units_imports() -> None:
    """Start-up time is imports: none of these may come with a verb that only asks the agent."""
    code = "import sys, synod.cli.main, synod.cli.verbs.unit, synod.cli.verbs.cluster; print(*sys.modules)"
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    done = subprocess.run(
        (sys.executable, "-c", code), capture_output=True, text=True, timeout=20, check=True, env=environment
    )
    loaded = done.stdout.split()
    heavy = (
        "asyncio",
        "pyroute2",
        "dbus_fast",
        "cryptography",
        "msgpack",
        "logging",
        "ssl",
        "subprocess",
        "synod.lab",
        "synod.config",
        "synod.engine",
        "synod.model",
        "multiprocessing",
        "pystemd",
        "tabulate",
    )
    assert [name for name in loaded if name in heavy] == []


def test_what_status_imports(agent: ScriptedAgent) -> None:
    """It competes with crm_mon, and nearly all of its time goes to imports."""
    rows = {"member": True, "quorate": True, "units": [{"unit": "db.service"}]}
    agent.answers(final(data=complete(MemberStatus, rows)))
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    argv = (sys.executable, "-Bvm", "synod", "status")
    done = subprocess.run(argv, capture_output=True, text=True, timeout=20, check=True, env=environment)
    loaded = set(re.findall(r"^import '([\w.]+)'", done.stderr, re.MULTILINE))
    assert ("db.service" in done.stdout, "click" in loaded) == (True, True)
    # tabulate 0.10 imports importlib.metadata, and with it several of these.
    code = "import sys, tabulate; print(*sys.modules)"
    ours = loaded - set(
        subprocess.check_output((sys.executable, "-Bc", code), text=True, timeout=20).split()
    )
    assert ours & {"asyncio", "ipaddress", "logging", "pathlib", "pystemd", "shutil", "subprocess"} == set()
    assert sum(name.startswith("synod.") for name in loaded) <= 45


def test_a_unit_with_a_file_of_its_own_needs_no_index(tmp_path) -> None:
    (tmp_path / "etc/systemd/system").mkdir(parents=True)
    (tmp_path / "etc/systemd/system/db.service").write_text("[X-Synod]\n")
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path), "SYNOD_ROOT": str(tmp_path)}
    argv = (sys.executable, "-Bvm", "synod", "move", "db")
    done = subprocess.run(argv, capture_output=True, text=True, timeout=20, check=False, env=environment)
    assert "the agent of this node is not running" in done.stderr
    assert re.findall(r"^import '(synod\.(?:config|host))'", done.stderr, re.MULTILINE) == []


def test_run_returns_plain_statuses() -> None:
    assert isinstance(run(["--version"]), int)


def test_a_message_for_a_group_is_not_an_argument(synodctl: Synodctl) -> None:
    ran = synodctl("group", "send", "news", "hello")
    assert (ran.status, "standard input" in ran.err) == (2, True)
