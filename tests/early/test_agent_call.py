# SPDX-License-Identifier: LGPL-2.1-or-later
"""The requests of the small programs are valid by api/methods.py, and the replies are understood."""

import os

import pytest

from synod.api import methods, wire
from synod.base.ocf import Report
from synod.early import mount_users
from synod.early.address.settings import parse_instance
from synod.early.address.watch import fail
from synod.early.mount_holders import Holders
from synod.host.paths import Paths
from synod.monitor import health
from synod.ocf.agent_link import AgentLink
from tests.libexec.test_synod_wait import ScriptedAgent

SETTINGS = {"argv": ["false"], "interval_usec": 1, "timeout_usec": 60_000_000, "threshold": 1}


@pytest.fixture
def paths(tmp_path, monkeypatch):
    monkeypatch.setenv("SYNOD_ROOT", str(tmp_path))
    paths = Paths(root=tmp_path)
    paths.configuration.mkdir(parents=True)
    paths.member.touch()
    return paths


def reply(status, data=None):
    return wire.encode_status("waiting") + wire.encode_reply(wire.Reply(status, "", data))


@pytest.mark.parametrize(
    ("method", "send"),
    [
        (methods.HEALTH_CHECK, lambda _: health.fetch_settings("db.service")),
        (methods.HEALTH_CHECK, lambda _: health.fetch_settings("db.service", "cannot execute crul")),
        (methods.HEALTH_CHECK_FAILED, lambda _: fail(parse_instance("2001:db8::1-64"), "no carrier")),
        (
            methods.MOUNT_BUSY,
            lambda _: mount_users.may_end("srv-a\\x2db.mount", Holders([os.getpid()] * 9, [])),
        ),
        (methods.HEALTH_CHECK_FAILED, lambda link: link.report_failure("not running")),
        (methods.OCF_REPORT, lambda link: link.send(Report(), 0)),
    ],
)
def test_each_request_is_valid(paths, method, send):
    agent, link = ScriptedAgent(paths.root, reply(0)), AgentLink(paths.agent_socket, "synod-ocf@db.service")
    send(link)
    agent.join()
    link.close()
    (line,) = agent.questions
    _, params = wire.parse_request(wire.decode(line))
    assert line == wire.encode_request(method.name, method.validate(params))


def test_a_reply_may_take_several_reads(paths):
    settings = methods.HEALTH_CHECK.check_reply(SETTINGS | {"argv": ["x" * 200_000]})
    agent = ScriptedAgent(paths.root, reply(0, settings))
    assert health.fetch_settings("db.service") == settings
    agent.join()


def test_only_a_complete_reply_of_success_permits_killing(paths):
    others = reply(1), reply(0)[:-2], b"", b"nonsense\n", b'["exit"]\n'
    agent = ScriptedAgent(paths.root, *others, reply(0))
    assert [script for script in others if mount_users.may_end("srv.mount", Holders([1], []))] == []
    assert mount_users.may_end("srv.mount", Holders([1], []))
    agent.join()
