# SPDX-License-Identifier: LGPL-2.1-or-later
"""synodctl without an agent: the real program and pystemd, a real dbus-daemon, and a fake PID 1 on it."""

import asyncio
import json
import os
import socket
import sys

import pytest

from synod.host.systemd.shim import Message

NOT_RUNNING = "synodctl: the agent of this node is not running; start it with: systemctl start synod.service"
LOCAL = "state on this node only; the cluster's state is unknown"
TABLE = [
    "UNIT        DESIRED PLACED  STATE    REASON",
    f"db.service  unknown unknown active   {LOCAL}",
    f"web.service unknown unknown inactive {LOCAL}",
    "",
    "2 units listed.",
]
INTROSPECTION = """<node><interface name="org.freedesktop.systemd1.Manager">
<method name="ListUnitsByNames"><arg type="as" direction="in"/></method>
<method name="ListUnitsByPatterns"><arg type="as" direction="in"/><arg type="as" direction="in"/></method>
</interface></node>"""


def introspect(message):
    if message.member == "Introspect":
        return Message.new_method_return(message, "s", [INTROSPECTION])
    return None


@pytest.fixture
def annotated(tmp_path):
    """The generator's list of annotated units."""
    path = tmp_path / "run/systemd/generator/synod-units"
    path.parent.mkdir(parents=True)
    path.write_text("web.service\ndb.service\n")
    return path


@pytest.fixture
def synodctl(tmp_path, systemd, annotated):
    """Runs synodctl; returns its exit status, and the lines of both its streams in the order written."""
    systemd.connection.add_message_handler(introspect)
    systemd.add("db.service", active="active", sub="running")
    systemd.add("web.service")

    async def run(*words, address=systemd.address):
        environment = {
            "SYNOD_ROOT": str(tmp_path),
            "DBUS_SYSTEM_BUS_ADDRESS": address,
            "PYTHONPATH": os.pathsep.join(sys.path),
        }
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            "-B",
            "-m",
            "synod",
            *words,
            env=environment,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        output, _ = await process.communicate()
        return process.returncode, output.decode().splitlines()

    return run


async def test_list_units_prints_the_annotated_units_and_then_the_error(synodctl):
    assert await synodctl("list-units") == (7, [*TABLE, NOT_RUNNING])


async def test_status_says_that_the_cluster_is_unknown(synodctl):
    status, lines = await synodctl("status")
    assert lines[0].startswith("Cluster: unknown: no agent answers")
    assert (status, lines[1:]) == (7, ["", *TABLE, NOT_RUNNING])


async def test_show_prints_only_the_unit_asked_for(synodctl):
    instances = json.dumps([{"node": socket.gethostname().partition(".")[0], "state": "active", "role": ""}])
    assert await synodctl("show", "db") == (
        7,
        [
            "unit=db.service",
            "desired=unknown",
            f"instances={instances}",
            "placed_on=unknown",
            f"reason={LOCAL}",
            "failed=no",
            NOT_RUNNING,
        ],
    )


async def test_a_template_stands_for_its_loaded_instances(synodctl, systemd, annotated):
    annotated.write_text("shop@.service\n")
    systemd.units.clear()
    systemd.add("shop@1.service", active="failed")
    _, lines = await synodctl("list-units", "--no-legend")
    assert lines == [f"shop@1.service unknown unknown failed {LOCAL}", NOT_RUNNING]
    assert ("ListUnitsByPatterns", [[], ["shop@*.service"]]) in systemd.calls


async def test_an_agent_that_hangs_keeps_its_exit_status(synodctl, tmp_path):
    (tmp_path / "run/synod").mkdir()
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "run/synod/agent.sock"))
        listener.listen()
        status, lines = await synodctl("list-units", "--timeout", "10ms")
    assert (status, lines[:-1]) == (124, TABLE)


@pytest.mark.parametrize("words", [("list-units", "--json=short"), ("show", "default.target")])
async def test_json_and_a_unit_without_annotation_get_only_the_error(synodctl, words):
    assert await synodctl(*words) == (7, [NOT_RUNNING])


async def test_without_a_bus_only_the_error_is_printed(synodctl, tmp_path):
    assert await synodctl("status", address=f"unix:path={tmp_path}/none") == (7, [NOT_RUNNING])


async def test_without_systemd_on_the_bus_only_the_error_is_printed(synodctl, systemd):
    systemd.leave()
    assert await synodctl("status") == (7, [NOT_RUNNING])


async def test_a_bus_that_never_answers_is_given_up(synodctl, tmp_path):
    """Left alone, libsystemd would wait for longer than a test of this folder may take."""
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "silent"))
        listener.listen()
        assert await synodctl("status", address=f"unix:path={tmp_path}/silent") == (7, [NOT_RUNNING])
