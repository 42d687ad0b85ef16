# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl import keepalived``. SYNOD_REWRITE=1 rewrites the expected output in tests/golden/keepalived.

The expected meaning of unusual input is what ``keepalived --dump-conf`` 2.2.7 shows for it.
"""

import contextlib
import os
import re
import subprocess
from pathlib import Path

import pytest

from simtest.world import CheckedWorld
from synod.base.errors import ConfigError
from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.cli.main import run
from synod.cli.verbs.simulate.directory import read_directory
from synod.config.finding import Severity
from synod.config.specifiers import Host
from synod.config.terms import split_command
from synod.config.verify.linter import verify
from synod.engine.protocol.requests import StartUnits
from synod.importers.keepalived.annotate import translate
from tests.paths import GOLDEN, ROOT
from tests.scenarios.helpers import SEC, cluster, synodctl, where

IMPORT = ["import", "keepalived"]
EXAMPLE = GOLDEN / "keepalived"
PAIR = [f"{node}={EXAMPLE}/{node}/keepalived.conf" for node in ("lb2", "lb1")]
SCRIPT = "vrrp_script s { script /bin/true }\n"
PROCESS = "vrrp_track_process p {\nprocess d\nweight 10\ndelay 0.5\nfork_delay 4\n}\n"
GROUP = "vrrp_sync_group g { group { v } }\n"
FILE = Path("k.conf")


@pytest.fixture(autouse=True)
def _directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def instance(*lines: str) -> str:
    return "\n".join(["vrrp_instance v {", *lines, "interface e0", "virtual_ipaddress { 192.0.2.1 }", "}\n"])


def imported(text: str) -> str:
    """Return the units and the dropped settings for the nodes a and b, which share a file."""
    FILE.write_text(text)
    found = translate({"a": FILE, "b": FILE})
    return "\n".join([*found.files.values(), *(f"{one.line}: {one.what}" for one in found.dropped)])


def started() -> CheckedWorld:
    """Import FILE for the nodes a and b, and start its instance in the simulator."""
    assert run([*IMPORT, f"a={FILE}", f"b={FILE}", "--to", "."]) == 0
    model, _ = read_directory(Path("etc/systemd/system"), [], [], [])
    world = cluster(*(row.spec for row in model.state.rows.values() if row.spec), nodes="ab")
    assert synodctl(world, "b", StartUnits(unit=UnitName("vrrp-v.target"), is_waiting=False)).status == 0
    return world


def let_pass(world: CheckedWorld, nodes: str) -> None:
    """Let the checks pass only on these nodes, for five seconds."""
    for name, machine in world.machines.items():
        machine.failing_checks = {unit: None for unit in machine.specs if name not in nodes}
    world.run(5 * SEC)


def test_golden(capsys: pytest.CaptureFixture[str]) -> None:
    assert run([*IMPORT, *PAIR, "--quiet"]) == 0
    found = "".join(capsys.readouterr()).replace(f"{EXAMPLE}/", "")
    if os.environ.get("SYNOD_REWRITE"):
        (EXAMPLE / "shop.txt").write_text(found)
    assert found == (EXAMPLE / "shop.txt").read_text()
    assert "secret" not in found


@pytest.mark.parametrize("sources", [PAIR, [f"{EXAMPLE}/lb1/keepalived.conf"]], ids=["pair", "single"])
def test_the_linter_accepts_the_units(sources: list[str], tmp_path: Path) -> None:
    assert run([*IMPORT, *sources, "--to", "."]) == 0
    template = ROOT / "units/synod-address@.service"
    Path("etc/systemd/system", template.name).write_text(template.read_text())
    assert [str(one) for one in verify(tmp_path) if one.severity is not Severity.INFO] == []


def test_the_priority_of_a_single_file_is_an_attribute(capsys: pytest.CaptureFixture[str]) -> None:
    FILE.write_text(instance("priority 7"))
    assert run([*IMPORT, str(FILE), "--to", "."]) == 0
    assert capsys.readouterr().out.startswith('synodctl set-attribute "$(hostname -s)" vrrp-v 7\n')
    assert "\nPrefer=@vrrp-v:1\n" in Path("etc/systemd/system/vrrp-v.target").read_text()


MEANINGS = {
    "Prefer=b:255 a:100": instance("@b state MASTER"),
    "Prefer=a:91 b:12": "$P=1${Q}\n$Q=2\n" + instance("priority 91!x", "@^a priority $P"),
    "Prefer=a:5 b:4": "$BOTH= \\\n@a priority 5 \\\n@b priority 4\n" + instance("$BOTH"),
    "Failback=no": instance("@b nopreempt", "@b priority 101"),
    "Failback=yes": instance("nopreempt", "state MASTER", "priority 9"),
    "Address=192.0.2.1/32@e0": instance(),
    "FailbackDelaySec=3": instance("preempt_delay 2.5"),
    "2: preempt_delay: keepalived ignores it": instance("preempt_delay 9", "state MASTER"),
    "SYNOD_ANNOUNCE_SEC=7": "global_defs { vrrp_garp_master_refresh 7 }\n" + instance(),
    "SYNOD_ANNOUNCE_SEC=5": "global_defs { vrrp_garp_master_refresh 7 }\n"
    + instance("garp_master_refresh 5"),
    "HealthCheckRise=4": SCRIPT.replace(" }", "\nrise 4 }") + instance("track_script { s }"),
    "Prefer=vrrp-v-process-p=1:10": PROCESS + instance("track_process { p }"),
    "Threshold=2\nHealthCheckRise=5": PROCESS + instance("track_process { p }"),
    "1: vrrp_track_process p: nothing tracks it": PROCESS + instance(),
    "Where=vrrp-v-link-e0=1": "vrrp_instance v{\ninterface e0\n}",
    "Where=vrrp-g-link-e1=1": GROUP + instance("track_interface { e1 weight 5 }"),
    "Where=vrrp-v-script-s=1": SCRIPT + instance("priority 255", "track_script { s weight 5 }"),
    "Where=vrrp-v-script-s=0": SCRIPT + instance("track_script { s weight 0 reverse }"),
    "4: s: keepalived ignores a weighted": SCRIPT + GROUP + instance("track_script { s weight 5 }"),
    "2: s: keepalived ignores it": instance("track_script { s }") + SCRIPT,
    "1: vrrp_script s: nothing tracks it": SCRIPT + instance(),
    "2: @c: no imported node": instance("@c priority 3", "@a priority 4"),
    "2: priorty: not translated": instance("priorty 3"),
    "2: include: no file matches": instance("include more.conf"),
}


@pytest.mark.parametrize("expected", MEANINGS)
def test_meaning(expected: str) -> None:
    assert expected in imported(MEANINGS[expected])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("tracked", "extra", "steps"),
    [
        ("s", "", "ab:a b:b : ab:a"),
        ("s", "nopreempt", "ab:a b:b ab:b"),
        ("s weight 0 reverse", "", "ab: a:b :a"),
        ("s weight -11", "", "ab:a b:b :a ab:a"),
        ("s weight 11", "", "ab:a b:b :a"),
        ("s weight 9", "", "ab:a b:a"),
        ("s weight 11 reverse", "", "ab:a a:b :a"),
        ("s weight -11 reverse", "", "ab:a a:b b:a"),
        ("s weight -11", "nopreempt", "ab:a b:a"),
        ("s weight -6\nt weight -6", "", "ab:a b:b"),
        ("@a s\n@b s weight 3", "", "ab:a :b a:a"),
        ("s", "preempt_delay 7", "ab:a b:b ab:b ab:a"),
    ],
)
def test_the_address_goes_where_keepalived_puts_it(tracked: str, extra: str, steps: str) -> None:
    """a has the priority 110, and b 100. A step names the nodes that pass, and the holder after 5 s."""
    scripts = SCRIPT + SCRIPT.replace(" s ", " t ")
    FILE.write_text(scripts + instance(f"track_script {{\n{tracked}\n}}", "@a priority 110", extra))
    world = started()
    for passing, _, holder in (step.partition(":") for step in steps.split()):
        let_pass(world, passing)
        assert where(world, "synod-address@192.0.2.1-32") == holder, passing


NOTIFY = ("track_script { s }", *(f"notify_{one} /bin/{one}" for one in ("master", "backup", "fault")))


def test_a_move_does_not_wait_for_the_scripts_of_another_state() -> None:
    FILE.write_text(SCRIPT + instance(*NOTIFY))
    files = {Path(path).name: text for path, text in translate({"a": FILE, "b": FILE}).files.items()}
    assert {name: found for name, text in files.items() if (found := re.findall("=-/bin/(.*)", text))} == {
        "vrrp-v-notify.service": ["master"],
        "vrrp-v-backup.service": ["backup"],
        "vrrp-v-fault.service": ["fault"],
    }
    assert "systemctl --no-block start vrrp-v-backup.service" in files["vrrp-v-notify.service"]


@pytest.mark.parametrize(
    "keyword", ["notify", "notify_master", "notify_backup", "notify_fault", "notify_stop"]
)
def test_systemd_accepts_the_services_of_a_single_script(keyword: str) -> None:
    FILE.write_text(SCRIPT + instance("track_script { s }", f"{keyword} /bin/true"))
    assert run([*IMPORT, str(FILE), "--to", ".", "--no-simulation"]) == 0
    services = Path("etc/systemd/system").glob("*.service")
    subprocess.run(["systemd-analyze", "verify", "--man=no", *services], check=True, timeout=60)


@pytest.mark.slow
def test_the_unit_that_tells_a_backup_runs_on_each_node_that_is_fit() -> None:
    """A replica that is not told remains a primary, and loses the other's writes at the next failover."""
    FILE.write_text(SCRIPT + instance(*NOTIFY, "nopreempt", "@a priority 110"))
    world = started()
    for passing in ("ab", "b", "ab", "", "a"):
        let_pass(world, passing)
        assert where(world, "vrrp-v-standby") == passing


def test_a_script_gets_the_arguments_that_keepalived_passes() -> None:
    line = r"""script "printf [%s] a#b 'c d' | \"h i\" j\ k $X 'x\.y' \x41" # comment"""
    found = imported(f"vrrp_script s {{\n{line}\n}}\n" + instance("track_script { s }"))
    argv = split_command(re.findall("HealthCheck=(.*)", found)[0], UnitName("a.service"), Host())
    assert subprocess.check_output(argv, text=True, timeout=30) == "[a#b][c d][|][h i][j][k][$X][x.y][A]"


@pytest.mark.parametrize(
    ("settings", "passes"),
    [
        ("process NAME", True),
        ("process NAME.", False),
        ("process NAME\nquorum 2", True),
        ("process NAME\nquorum 3", False),  # the third is a zombie
        ("process NAME\nquorum_max 1", False),
        ("process NAMEx\nquorum_max 0", True),
        ("process NAME\nfull_command", False),
        ("process ./NAME\nfull_command", True),
        ("process ./NAME\nparam_match", False),
        ("process ./NAME 60 10", True),
        ("process ./NAME 60", False),
        ("process ./NAME 60\nparam_match partial", True),
        ("process ./NAME 60 1\nparam_match partial", False),
        ("process ./NAME 60 1\nparam_match initial", True),
    ],
)
def test_a_tracked_process_is_counted_as_by_keepalived(settings: str, *, passes: bool) -> None:
    name = f"d+{os.getpid()}"
    Path(name).symlink_to("/bin/sleep")
    definition = f"vrrp_track_process p {{\n{settings.replace('NAME', name)}\n}}\n"
    found = imported(definition + instance("track_process { p }"))
    assert "\nWhere=vrrp-v-process-p=1\n" in found
    argv = split_command(re.findall("HealthCheck=(.*)", found)[0], UnitName("a.service"), Host())
    with contextlib.ExitStack() as stack:
        for _ in range(3):
            last = stack.enter_context(subprocess.Popen([f"./{name}", "60", "10"]))
            stack.callback(last.kill)
        last.kill()
        os.waitid(os.P_PID, last.pid, os.WEXITED | os.WNOWAIT)
        assert (subprocess.run(argv, check=False, timeout=30).returncode == 0) == passes


def test_conditions_that_name_no_node_are_refused() -> None:
    with pytest.raises(ConfigError, match="2: @main: no condition names"):
        imported(instance("@main priority 3"))


BAD = {
    "1: no vrrp_instance": "<cib/>\n",
    "1: a binary file": "\x7fELF\0",
    "1: '{' follows no keyword": '{"a": 1}',
    "1: the block of vrrp_instance is not closed": instance("track_script {"),
    "5: '}' closes no block": instance("}"),
    "2: a quotation mark": instance('notify "/bin/x'),
    "2: priority 300: write": instance("priority 300"),
    "2: dev needs a value": instance("virtual_ipaddress { 192.0.2.2 dev }"),
    "2: 192.0.2.0/24 is not": instance("virtual_ipaddress { 192.0.2.0/24 }"),
    "2: www is not": instance("virtual_ipaddress { www }"),
    "2: '../x' is not": instance("track_interface { ../x }"),
    "2: a control character": instance(r'notify "/bin/x \nUser=y"'),
    "2: notify: write the absolute path": instance("notify ./x"),
    "2: this line depends on the machine": instance("@a priority 3"),
    "2: ~SEQ is not supported": instance("~SEQ(N, 2) priority $N"),
    "5: v is already defined": instance() * 2,
    "5: w duplicates v": instance() + instance().replace(" v ", " w "),
    "5: 192.0.2.1 has another": instance() + "vrrp_instance w { virtual_ipaddress { 192.0.2.1/24 } }",
    "1: x is no vrrp_instance": GROUP.replace(" v ", " x ") + instance(),
    "1: vrrp_script s has no command": "vrrp_script s { }\n" + instance("track_script { s }"),
    "1: vrrp_track_process p has no": "vrrp_track_process p { }\n" + instance("track_process { p }"),
    "41: includes or parameters are nested": "".join(f"$A{n}=$A{n + 1}\n" for n in range(40)) + "$A0",
    "1: the configuration is larger": "\n" * (5 << 20),
}


@pytest.mark.parametrize("expected", BAD)
def test_bad_input_ends_in_one_line(expected: str, capsys: pytest.CaptureFixture[str]) -> None:
    FILE.write_text(BAD[expected])
    assert run([*IMPORT, str(FILE), "--to", "new"]) == ExitStatus.NOT_CONFIGURED
    out, error = capsys.readouterr()
    assert error.startswith(f"synodctl: {FILE}:{expected}")
    assert (out, error.count("\n"), Path("new").exists()) == ("", 1, False)


@pytest.mark.parametrize("sources", [["x", "y"], ["a=x", "a=y"], ["a.example=x"]])
def test_each_file_needs_its_own_node(sources: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert run([*IMPORT, *sources]) == ExitStatus.USAGE
    assert "write NODE=FILE" in capsys.readouterr().err


def test_node_names_have_any_case() -> None:
    FILE.write_text(instance("@LB1 priority 150", "@lb2 priority 50", "@Lb1 notify_master /bin/up"))
    files = translate({"lb1": FILE, "LB2": FILE}).files
    assert files == translate({"lb1": FILE, "lb2": FILE}).files
    assert "Prefer=lb1:150 lb2:50\n" in "".join(files.values())
