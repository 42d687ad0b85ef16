# SPDX-License-Identifier: LGPL-2.1-or-later
"""An import gives other users no password that they could not read in its source."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from synod.cli.main import synodctl

FLEET = "[Service]\nExecStart=/bin/db canary\n[X-Fleet]\n"
KEEPALIVED = """vrrp_script db {
  script "/bin/check --password=canary"
}
vrrp_instance a {
  interface eth0
  virtual_router_id 1
  virtual_ipaddress {
    192.0.2.1/24
  }
  track_script {
    db
  }
}
"""


@pytest.mark.parametrize(
    ("verb", "name", "text"), [("fleet", "db.service", FLEET), ("keepalived", "k.conf", KEEPALIVED)]
)
def test_only_root_can_read_the_copy(tmp_path: Path, verb: str, name: str, text: str) -> None:
    (source := tmp_path / name).write_text(text)
    source.chmod(0o600)
    words = ("import", verb, str(tmp_path if verb == "fleet" else source), "--to", str(tmp_path / "out"))
    assert CliRunner().invoke(synodctl, words).exit_code == 0
    copies = [path for path in tmp_path.glob("out/**/*") if path.is_file() and "canary" in path.read_text()]
    assert {path.stat().st_mode & 0o777 for path in copies} == {0o600}
