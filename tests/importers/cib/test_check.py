# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl import cib`` simulates what it has written, and reports where Pacemaker would differ."""

from pathlib import Path

import pytest

from synod.cli.main import run
from synod.cli.verbs.imports.check import check
from synod.importers.cib.forecast import source_of
from synod.importers.cib.load import load_file
from synod.importers.cib.translate.annotate import translate
from synod.importers.cib.translate.machine import Machine
from tests.importers.cib.imported import PAIR, Imported, cib, meta, pairs, primitive, properties, services

STICKY = f"<rsc_defaults>{meta(resource_stickiness='1000')}</rsc_defaults>"
ONE_STANDBY = PAIR.replace('"n1"/>', f'"n1">{pairs({"standby": "on"})}</node>')
PROMOTABLE = f'<master id="m">{primitive("r", "Stateful")}</master>'


def location(resource: str, node: str, score: object, more: str = "") -> str:
    return f'<rsc_location id="{resource}-{node}" rsc="{resource}" node="{node}" score="{score}" {more}/>'


def colocation(resource: str, other: str, more: str = "") -> str:
    return f'<rsc_colocation id="c-{resource}" rsc="{resource}" with-rsc="{other}" score="INFINITY" {more}/>'


def differences(root: Path, text: str, error: str = "") -> dict[str, str]:
    return Imported(root, text, error, options=()).remarks("differs")


def differences_after(root: Path, text: str, old: str, new: str) -> list[str]:
    """Check a translation whose files or commands have been damaged."""
    (path := root.parent / "cib.xml").write_text(text)
    loaded = load_file(path)
    result = translate(loaded, Machine(root))
    assert any(old in one for one in (*result.files.values(), *result.commands))
    result.files = {name: one.replace(old, new) for name, one in result.files.items()}
    result.commands = [one.replace(old, new) for one in result.commands]
    check(result, source_of(loaded, result))
    return [one.what for one in result.differs]


ALIKE = {
    "a clone with too few instances left": cib(
        f'<clone id="k">{meta(clone_min="2")}{services("a")}</clone>{services("b")}',
        location("k", "n3", "-INFINITY")
        + location("b", "n3", 50)
        + '<rsc_order id="o" first="k" then="b"/>',
    ),
    "a stopped alternative": cib(
        primitive("r", "Dummy", meta(target_role="Stopped")) + services("a", "b"),
        '<rsc_order id="o"><resource_set sequential="false" require-all="false"><resource_ref id="r"/>'
        '<resource_ref id="a"/></resource_set>'
        '<resource_set><resource_ref id="b"/></resource_set></rsc_order>',
    ),
    "ties, which Pacemaker breaks in the order of the CIB": cib(services("z", "y", "x")),
    "a follower's preference": cib(
        services("a", "b"), colocation("b", "a") + location("b", "n3", 50), more=STICKY
    ),
    "stickiness": cib(services("a"), location("a", "n2", 50), more=STICKY),
    "two nodes": cib(services("a"), location("a", "n2", 50), PAIR),
    "two nodes with devices": cib(primitive("pdu", "fence_apc", ip="a") + services("a"), nodes=PAIR),
    "a role": cib(
        PROMOTABLE + services("a"),
        colocation("a", "m", 'with-rsc-role="Promoted"') + location("m", "n3", 50, 'role="Promoted"'),
    ),
    "a unique clone": cib(f'<clone id="k">{meta(globally_unique="true")}{primitive("r", "Dummy")}</clone>'),
    "a stopped provider": cib(
        primitive("r", "Dummy", meta(target_role="Stopped")) + services("a"), colocation("a", "r")
    ),
    "a standby node": cib(services("a"), location("a", "n1", 50), ONE_STANDBY),
    "a clone beside a standby node": cib(f'<clone id="k">{services("a")}</clone>', nodes=ONE_STANDBY),
    "a container": cib(services("a") + primitive("r", "Dummy", meta(container="a")), more=STICKY),
    "the last node for the primary of a separation": cib(
        services("a", "b"), '<rsc_colocation id="c" rsc="a" with-rsc="b" score="-INFINITY"/>', PAIR, STICKY
    ),
    "maintenance mode": cib(services("a"), more=properties(maintenance_mode="true")),
    "a ticket that is not granted": cib(services("a"), '<rsc_ticket id="t" rsc="a" ticket="t"/>'),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", ALIKE)
def test_a_faithful_translation_has_no_difference(root: Path, name: str) -> None:
    assert differences(root, ALIKE[name]) == {}


def test_a_difference_names_the_unit_its_nodes_and_the_situation(root: Path) -> None:
    """Pacemaker rules out a node with any negative score."""
    text = cib(services("a"), location("a", "n2", -5), PAIR)
    assert list(differences(root, text)) == [
        "a.service runs on n2, but with Pacemaker nowhere, after the loss of n1",
        "a.service runs on n2, but with Pacemaker on n1, after the return of n1",
    ]


def test_the_written_files_are_judged(root: Path) -> None:
    text = cib(services("a"), location("a", "n2", 1), PAIR)
    assert differences_after(root, text, "Failback=yes", "Failback=no") == [
        "a.service runs on n1, but with Pacemaker on n2, after the return of n2"
    ]


def test_the_written_commands_are_judged(root: Path) -> None:
    text = cib(services("a"), nodes=ONE_STANDBY)
    found = differences_after(root, text, "drain n1", "drain n2")
    assert "a.service runs nowhere, but with Pacemaker on n2, after the loss of n1" in found


def test_the_promoted_role_is_compared(root: Path) -> None:
    text = cib(PROMOTABLE, location("m", "n2", 50, 'role="Promoted"'), PAIR)
    (first, *_) = differences_after(root, text, "n2:50", "n1:50")
    assert first.startswith(
        "synod-ocf-promoted@r.service runs on n1, but with Pacemaker on n2, after the start"
    )


def test_an_incomplete_unit_is_simulated_as_if_it_were_complete(root: Path) -> None:
    text = cib(primitive("r", "clvm"), location("r", "n2", -5), PAIR)
    found = Imported(root, text, options=())
    assert found.started == []
    assert [what.rpartition("after ")[2] for what in found.remarks("differs")] == [
        "the loss of n1",
        "the return of n1",
    ]


def test_a_unit_that_runs_nowhere_has_its_reason(root: Path) -> None:
    (path := root.parent / "cib.xml").write_text(cib(services("a"), location("a", "n2", 5), PAIR))
    loaded = load_file(path)
    result = translate(loaded, Machine(root))
    result.files = {name: f"{text}Where=rack=7\n" for name, text in result.files.items()}
    check(result, source_of(loaded, result))
    assert all("runs nowhere" in one.what and "rack=7" in one.hint for one in result.differs)
    assert result.differs


def test_units_with_an_error_are_still_written_and_the_report_says_so(root: Path) -> None:
    apart = '<rsc_colocation id="x" rsc="b" with-rsc="a" score="-INFINITY"/>'
    found = differences(root, cib(f'<group id="g">{services("a", "b")}</group>', apart), "contradiction")
    assert found["the simulation is not possible"].startswith("b.service.d/50-cib.conf:")


def test_success_is_said_on_standard_error(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (path := root.parent / "cib.xml").write_text(cib(services("a", "b")))
    assert run(["import", "cib", str(path), "--to", str(root)]) == 0
    out, err = capsys.readouterr()
    assert out.splitlines()[-1] == "synodctl start a.service b.service"
    assert err.splitlines()[-1].endswith("the units run as with Pacemaker.")
