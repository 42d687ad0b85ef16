# SPDX-License-Identifier: LGPL-2.1-or-later
"""The command line that --host passes to ssh."""

import pytest

from synod.cli.common.remote import ssh_command
from synod.cli.main import run


@pytest.mark.parametrize(
    "line", ["-H a -q stop a", "-qHa stop a", "-qH a stop a", "-q stop --host=a a", "-q stop a --host a"]
)
def test_only_the_option_is_removed(line: str) -> None:
    assert ssh_command("a", line.split(), "stop", is_terminal=False)[-2:] == ["a", "synodctl -q stop a"]


def test_user_address_and_port() -> None:
    command = ssh_command("me@[::1]:22", ["-Hme@[::1]:22", "join", "a; b"], "join", is_terminal=False)
    assert command == ["ssh", "-x", "-T", "-p", "22", "--", "me@::1", "synodctl join 'a; b'"]


@pytest.mark.parametrize("host", ["", "-oProxyCommand=x", "a b", "a:b", "@a", "a/container"])
def test_a_bad_host_is_one_line(host: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["status", "-H", host]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert "is not a host" in line
