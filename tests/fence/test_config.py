# SPDX-License-Identifier: LGPL-2.1-or-later
import os
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from synod.base.errors import ConfigError
from synod.base.ids import NodeName
from synod.fence.config import OPTIONS_BYTES_MAX, FenceAction, FenceConfig, load_fence, parse_device

PATH = Path("/etc/synod/fence.d/rack.fence")
NODE1, NODE2, NODE3 = NodeName("node1"), NodeName("node2"), NodeName("node3")
LEAST = "[Device]\nAgent=fence_apc\nNodes=node1\n"


def read(text: str):
    return parse_device(PATH, text.encode())


def write(root: Path, name: str, text: str = LEAST, mode: int = 0o600) -> Path:
    path = root / "etc/synod/fence.d" / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)
    return path


def test_the_least_that_a_file_must_say():
    device = read(LEAST)
    assert (device.name, device.agent, device.nodes) == ("rack", "fence_apc", ("node1",))
    assert (device.timeout_usec, device.action, device.is_verified) == (None, None, True)
    assert (dict(device.ports), device.options) == ({}, ())


def test_everything_that_a_file_can_say():
    device = read("""
[Device]
Agent=/opt/fence/fence_own
Nodes=web* db?
Nodes=node9
PortMap=node1:3 node2:rack/4:left
TimeoutSec=1min 5s
Action=reboot
Verify=no
[Options]
ip=192.0.2.7
passwd=a b=c#d
ip=192.0.2.8
""")
    assert device.nodes == ("web*", "db?", "node9")
    assert [device.port(NodeName(name)) for name in ("node1", "node2", "web7")] == [
        "3",
        "rack/4:left",
        "web7",
    ]
    assert [device.covers(NodeName(name)) for name in ("web7", "db1", "db10", "node1", "node3")] == [
        True,
        True,
        False,
        True,
        False,
    ]
    assert (device.timeout_usec, device.action, device.is_verified) == (
        65_000_000,
        FenceAction.REBOOT,
        False,
    )
    assert device.options == (("ip", "192.0.2.8"), ("passwd", "a b=c#d"))
    assert "a b=c#d" not in repr(device)


def test_empty_assignments_reset():
    lines = "Nodes=\nPortMap=node2:2\nPortMap=\nPortMap=node3:3\nTimeoutSec=5\nTimeoutSec=\nVerify=\n"
    device = read(LEAST + lines)
    assert (device.nodes, dict(device.ports), device.timeout_usec) == ((), {"node3": "3"}, None)
    assert device.is_verified


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "rack.fence: [Device] Agent= is missing"),
        ("[Device]\nAgent=fence_apc\n", "rack.fence: [Device] names no node"),
        ("[Device]\nAgent=poweroff\n", ":2: [Device] Agent=: 'poweroff' is neither the name of a"),
        ("[Device]\nAgent=fence_apc; reboot\n", ":2: [Device] Agent=: 'fence_apc; reboot' is neither"),
        (LEAST + "Nodes=no/de\n", ":4: [Device] Nodes=: 'no/de' is neither a node name nor a pattern"),
        (LEAST + "PortMap=node1\n", ":4: [Device] PortMap=: 'node1' is not NODE:PORT"),
        (LEAST + "PortMap=node1:\n", ":4: [Device] PortMap=: 'node1:' is not NODE:PORT"),
        (LEAST + "PortMap=a_b:1\n", ":4: [Device] PortMap=: 'a_b:1' is not NODE:PORT"),
        (LEAST + "PortMap=a:1 b:1\n", ":4: [Device] PortMap=: port '1' is given to both 'a' and 'b'"),
        (LEAST + "PortMap=a:3,4 b:4\n", ":4: [Device] PortMap=: port '4' is given to both 'a' and 'b'"),
        (LEAST + "PortMap=a:04 b:4\n", ":4: [Device] PortMap=: port '4' is given to both 'a' and 'b'"),
        (LEAST + "PortMap=a:3+4 b:4\n[Options]\nplug_separator=+\n", ":4: [Device] PortMap=: port '4' is"),
        (LEAST + "PortMap=a:node1\n", ":4: [Device] PortMap=: port 'node1' is given to both 'node1' and"),
        (LEAST + "PortMap=a:3,\n", ":4: [Device] PortMap=: 'a:3,' is not NODE:PORT"),
        (LEAST + "PortMap=s1:1;s2:2\n", ":4: [Device] PortMap=: separate the NODE:PORT pairs by spaces"),
        (LEAST + "Require=b\n", ":4: unknown setting in [Device]; did you mean Requires=?"),
        (LEAST + "[device]\nRequires=b\n", ":5: this is not in [Device]"),
        (LEAST + "[Options]\npcmk_host_list=a\n", "of Pacemaker; use Nodes= in [Device]"),
        (LEAST + "TimeoutSec=soon\n", ":4: [Device] TimeoutSec=: 'soon' is not a time span"),
        (LEAST + "TimeoutSec=0\n", ":4: [Device] TimeoutSec=: write a time span above 0"),
        (LEAST + "Action=kill\n", ":4: [Device] Action=: 'kill' is not one of off, reboot"),
        (LEAST + "Verify=maybe\n", ":4: [Device] Verify=: 'maybe' is neither yes nor no"),
        (LEAST + "[Options]\naction=on\n", ":5: [Options] action=: Synod sets this option"),
        (LEAST + "[Options]\nPort=3\n", ":5: [Options] Port=: Synod sets this option"),
        (LEAST + "[Options]\npassword: the-secret==\n", ":5: an option's name may contain only"),
        (LEAST + "[Options]\na=\x07\n", ":5: [Options] a=: the value must be one line of printable"),
        (LEAST + "[Options]\nthe-secret\n", ":5: expected a header such as [Device], or NAME=VALUE"),
        (LEAST + "[Dev\n", ":4: expected a header"),
        ("Agent=fence_apc\n" + LEAST, ":1: expected a header"),
        (LEAST + "[Options]\na=" + "x" * OPTIONS_BYTES_MAX, "[Options] are longer than 16384 bytes"),
    ],
)
def test_mistakes_are_named(text, reason):
    with pytest.raises(ConfigError) as caught:
        read(text)
    assert str(caught.value).startswith(str(PATH))
    assert reason in str(caught.value)
    assert "\n" not in str(caught.value)
    assert "the-secret" not in str(caught.value)


@given(st.binary(max_size=300))
def test_any_bytes_give_a_device_or_one_line(data):
    for tail in (data, b"[Device]\n" + data, LEAST.encode() + b"[Options]\n" + data):
        try:
            shown = parse_device(PATH, tail).name
        except ConfigError as error:
            shown = str(error)
        assert shown.isprintable() or "\n" not in shown


def test_a_file_with_another_suffix_gets_a_warning(tmp_path):
    path = write(tmp_path, "x.conf")
    assert [(one.file, one.severity) for one in load_fence(tmp_path).warnings] == [(str(path), "warning")]


def test_no_directory_is_no_device(tmp_path):
    assert load_fence(tmp_path) == FenceConfig()


def test_files_are_read_by_name_and_others_left_alone(tmp_path):
    write(tmp_path, "b.fence", LEAST.replace("node1", "node2"))
    write(tmp_path, "a.fence")
    write(tmp_path, "c.fence.bak", "nonsense")
    write(tmp_path, ".d.fence", "nonsense")
    config = load_fence(tmp_path)
    assert [device.name for device in config.devices] == ["a", "b"]
    assert (config.problems, config.warnings) == ((), ())
    assert [device.named for device in config.devices] == [(NODE1,), (NODE2,)]


def test_a_broken_file_does_not_take_the_others_along(tmp_path):
    write(tmp_path, "a.fence")
    path = write(tmp_path, "b.fence", "[Device]\nAgent=?\n")
    config = load_fence(tmp_path)
    assert [device.name for device in config.devices] == ["a"]
    assert [(problem.file, problem.line) for problem in config.problems] == [(str(path), 2)]


@pytest.mark.parametrize("mode", [0o640, 0o604, 0o620, 0o666])
def test_what_others_can_read_or_write_is_refused(tmp_path, mode):
    path = write(tmp_path, "a.fence", mode=mode)
    config = load_fence(tmp_path)
    assert config.devices == ()
    cure = f"try: chown root {path}; chmod 600 {path}"
    (problem,) = config.problems
    assert (problem.message, problem.hint) == ("other users can access the passwords in this file", cure)


@pytest.mark.root
def test_what_belongs_to_someone_else_is_refused(tmp_path):
    os.chown(write(tmp_path, "a.fence"), 65534, 0)
    assert "other users can access the passwords" in load_fence(tmp_path).problems[0].message


def test_what_is_no_file_is_refused(tmp_path):
    os.mkfifo(write(tmp_path, "x").with_name("a.fence"))
    (tmp_path / "etc/synod/fence.d/b.fence").mkdir()
    (tmp_path / "etc/synod/fence.d/c.fence").symlink_to("nowhere")
    reasons = [problem.message for problem in load_fence(tmp_path).problems]
    assert reasons == ["is not a regular file", *reasons[1:2], "cannot be read: No such file or directory"]


@pytest.mark.parametrize("name", ["a.fence", "a.topology"])
@pytest.mark.parametrize("before", ["", LEAST, LEAST + "[options]\n", "[Topology]\nNodes=a\n"])
def test_no_malformed_line_is_quoted(tmp_path, name, before):
    for line in ("sesame", "[sesame", "[sesame]\na=b", "pw: sesame==", "sesame=", "Nodes=a \\\npw=sesame"):
        write(tmp_path, name, f"{before}{line}\n")
        config = load_fence(tmp_path)
        assert config.problems + config.warnings
        assert "sesame" not in str(config.problems + config.warnings)


def test_a_node_has_any_case_and_the_device_gets_its_spelling():
    device = read("[Device]\nAgent=fence_virsh\nNodes=Node1 WEB*\nPortMap=NODE2:VM2\n")
    assert [device.covers(NodeName(name)) for name in ("node1", "node2", "web7", "db")] == [True] * 3 + [
        False
    ]
    assert (device.named, device.port(NODE1), device.port(NODE2)) == ((NODE1, NODE2), "Node1", "VM2")


@pytest.mark.parametrize("rest", ["", "\n", "\n\nip=a\n", "\nusername=synod\n", "\n# note\n[Credentials]\n"])
def test_a_password_that_ends_in_a_backslash_is_refused(rest):
    with pytest.raises(ConfigError, match=r"rack\.fence:5: .*backslash") as raised:
        read(f"{LEAST}[Options]\npassword=s3cret\\{rest}")
    assert "s3cret" not in str(raised.value)


def test_an_option_may_be_continued():
    device = read(f"{LEAST}[Options]\nssh_options=-o A=b\\\n-o C=d\n")
    assert device.options == (("ssh_options", "-o A=b -o C=d"),)
