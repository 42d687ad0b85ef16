# SPDX-License-Identifier: LGPL-2.1-or-later
"""An annotation that cannot be understood closes the gate, and a mere mention of Synod does not."""

from pathlib import Path

import pytest

from synod.config.dropins import scan
from synod.config.finding import Severity
from synod.config.keys import KEYS
from synod.config.specifiers import Host
from synod.config.verify.files import generator_run
from synod.config.verify.linter import errors, ungated_errors, verify
from synod.early.address.owner import INHERITED_KEYS, PLACING_KEYS
from synod.early.gating import OWN_KEYS, PULLING, SHARE_KEYS
from synod.early.generator.annotation import LISTS, PLACE_KEYS
from synod.early.unit_syntax import FILE_BYTES_MAX
from synod.model.spec import SPEC_KEYS, keys_of
from synod.model.spec_keys import Syntax, Trait
from tests.config.units import load_units
from tests.generator.test_fixtures import run

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\nTimeoutStopSec=2\n"
GOOD = "[X-Synod]\nNodes=node1 node2\n"
HEADERS = (
    "\N{NO-BREAK SPACE}[X-Synod]",
    "\N{ZERO WIDTH SPACE}[X-Synod]",
    "[X-Synod]\N{NO-BREAK SPACE}",
    "[X\N{EN DASH}Synod]",
    "\N{FULLWIDTH LEFT SQUARE BRACKET}X-Synod\N{FULLWIDTH RIGHT SQUARE BRACKET}",
    "> [X-Synod]",
    "-e [X-Synod]",
    "'[X-Synod]'",
    "[X-Synod] # the cluster",
    "[X-Synod]\\nNodes=node1",
    "[Install][X-Synod]",
    "[[X-Synod]]",
    "[ X-Synod ]",
    "[X-Synod",
    "X-Synod]",
    "X-Synod",
    "[x-synod]",
    "[X_Synod]",
    "[XSynod]",
    "[Synod]",
    "[X-Synd]",
    "[X-Sinod]",
    "[X-Snyod]",
    "[X-Synode]",
)
FLAWED: dict[str, tuple[bytes, int]] = {
    **{header: (f"# ours\n{header}\n".encode(), 2) for header in HEADERS},
    **{name: (GOOD.encode(name), 1) for name in ("utf-16", "utf-16-le", "utf-16-be", "utf-32")},
    "no header": (b"Nodes=node1 node2\n", 1),
    "no header in UTF-16": ("Instances=2\r\n".encode("utf-16"), 1),
    "header in a comment": (b"#[X-Synod]\nAddress=192.0.2.1/24\n", 2),
    "header below its key": (b"Where=rack=r1\n[X-Synod]\n", 1),
    "key in [Install]": (b"[Install]\nWantedBy=multi-user.target\nAvoidNodes=a\n", 3),
    "key in [Cluster]": (b"[Cluster]\nNodes=a\n", 2),
    "key in [X-Synod-Unit]": (b"[X-Synod-Unit]\nNodes=a\n", 2),
    "appended to a value": (b"[Install]\nWantedBy=multi-user.target[X-Synod]\n", 2),
    "appended to a comment": (b"# The end.[X-Synod]\n", 1),
    "after a backslash": (b"[Service]\nEnvironment=A=1 \\\n# note\n[X-Synod]\n", 4),
    "after a second BOM": ("\ufeff[Unit]\n\ufeff[X-Synod]\n".encode(), 2),
    "after Latin-1": (b"[Unit]\nDescription=caf\xe9\n[X-Synod]\n", 2),
    "after the first MiB": (b"#" * (FILE_BYTES_MAX + 9) + b"\n[X-Synod]\n", 1),
    "mistyped key": (b"[X-Synod]\nNode=node1\n", 2),
    "key after a backslash": (b"[X-Synod]\nHealthCheck=/bin/true \\\nNodes=a\n", 2),
}
"""The contents of a drop-in, and the line that verify must name."""
MENTIONS = (
    b"# see [X-Synod]\n#[X-Synod]\n;[X-Synod]\n# Nodes=a\n",
    "\N{NO-BREAK SPACE}# see [X-Synod]\n".encode(),
    "# see [X-Synod]\n[Service]\nNice=1\n".encode("utf-16"),
    b"# see [X-Synod]\n[Unit]\nDescription=caf\xe9\n",
    b"[Unit]\nDescription=Needs no [X-Synod]\nDescription=[X-Synod]\nAfter=synod.service\n",
    b"[Service]\nExecStartPre=/bin/grep -F '[X-Synod]' /etc/x\nEnvironment=SECTION=[X-Synod]\n",
    b"[Service]\nExecStartPre=/bin/x \\\n  synod \\\n  Address=a \\\n  Nodes=b\n--address=0.0.0.0\n",
    b"[Service]\nPriority=5\nWhere=/srv\nX-Nodes=a\n",
    b"[X-Other]\nNodes=a\n[X-Sync]\n[X-Synology]\n[X-Synod-Notes]\nOwner=me\n",
    b"Requires=other.service\n",
)


def plant(root: Path, name: str, data: bytes) -> Path:
    """Give db.service a drop-in on a member, and run the generator."""
    path = root / "etc/systemd/system/db.service.d" / name
    for directory in path.parent, root / "etc/synod", root / "run/systemd/generator":
        directory.mkdir(parents=True, exist_ok=True)
    (root / "etc/synod/member").write_text("cluster\nnode1\n")
    (root / "etc/systemd/system/db.service").write_text(SERVICE)
    path.write_bytes(data)
    assert run(root, str(root / "run/systemd/generator")).returncode == 0
    return path


def is_gated(root: Path) -> bool:
    dropin = root / "run/systemd/generator/db.service.d/zzzz-synod.conf"
    return dropin.exists() and "ConditionPathExists=/run/synod/grant/db.service\n" in dropin.read_text()


@pytest.mark.parametrize("form", FLAWED, ids=ascii)
def test_the_unit_is_gated_and_its_line_is_named(tmp_path: Path, form: str) -> None:
    data, line = FLAWED[form]
    path = plant(tmp_path, "cluster.conf", data)
    assert is_gated(tmp_path)
    for findings in verify(tmp_path), verify(tmp_path, [path]):
        assert [(one.file, one.line) for one in findings if one.severity is Severity.ERROR] == [
            (str(path), line)
        ]
    assert errors(load_units(tmp_path), scan(tmp_path), Host())["db.service"].line == line


@pytest.mark.parametrize("data", MENTIONS, ids=range(len(MENTIONS)))
def test_a_mention_gates_nothing(tmp_path: Path, data: bytes) -> None:
    plant(tmp_path, "other.conf", data)
    assert (is_gated(tmp_path), verify(tmp_path)) == (False, [])


@pytest.mark.parametrize("data", [b"Nodes=node3\n", b"[X-Synod]\nNode=node3\n", GOOD.encode("utf-16")])
def test_the_readable_part_stays_for_a_running_instance(tmp_path: Path, data: bytes) -> None:
    plant(tmp_path, "a.conf", GOOD.encode())
    before = load_units(tmp_path)["db.service"].annotation.spec
    path = plant(tmp_path, "b.conf", data)
    units = load_units(tmp_path)
    assert units["db.service"].annotation.spec == before
    assert errors(units, scan(tmp_path), Host())["db.service"].file == str(path)


@pytest.mark.parametrize(
    ("name", "text", "is_closed"),
    [
        ("cluster", GOOD, True),
        ("cluster.txt", GOOD, True),
        ("cluster.conf.old", GOOD, False),
        ("README", f"To cluster it, write:\n{GOOD}", False),
    ],
)
def test_the_agent_closes_the_gate_for_a_misnamed_file(
    tmp_path: Path, name: str, text: str, *, is_closed: bool
) -> None:
    plant(tmp_path, name, text.encode())
    found = ungated_errors(scan(tmp_path), Host(), generator_run(tmp_path))
    assert list(found) == (["db.service"] if is_closed else [])


def test_the_lists_of_early_agree_with_the_declared_keys() -> None:
    """early/ cannot import the declarations."""
    of_systemd = (
        "After Before Requires Wants BindsTo Requisite Upholds PartOf Conflicts PropagatesStopTo "
        "StopPropagatedFrom PropagatesReloadTo ReloadPropagatedFrom OnFailure OnSuccess "
        "StopWhenUnneeded Priority"
    )
    assert sorted(KEYS) == sorted((*OWN_KEYS, *of_systemd.split()))
    assert {*INHERITED_KEYS} <= SPEC_KEYS.keys()
    assert {*PLACING_KEYS} <= keys_of(Trait.PLACING).keys()
    assert {*PLACE_KEYS} == {*keys_of(Syntax.INSTANCES, Syntax.NODES, Syntax.CONDITIONS)}
    assert {*SHARE_KEYS, *PULLING, *LISTS} <= keys_of(Syntax.UNITS).keys()
    assert keys_of(Trait.NEED).keys() <= {*SHARE_KEYS}
