# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a report leaves out of unit files. tests/nodes/operations/test_history.py runs the command."""

from pathlib import Path

from synod.cli.verbs.history.node_report import annotated_units, mask
from synod.net.tokens import new_token

UNIT = """# hunter2
[X-Synod]
Nodes=a
HealthCheck=/bin/check hunter2
[Service]
TimeoutStopSec=5
ExecStart=/bin/db \\
    Type=hunter2
Environment=A=hunter2
--hunter2=yes
hunter2
[X-OCF]
Parameters=key=hunter2
"""


def test_only_listed_settings_keep_their_values(tmp_path: Path) -> None:
    (folder := tmp_path / "etc/systemd/system").mkdir(parents=True)
    for name, text in {"db": UNIT, "bare": "[X-Synod]\n", "plain": "[Service]\n"}.items():
        (folder / f"{name}.service").write_text(text)
    units = annotated_units(tmp_path)
    assert list(units) == ["bare.service", "db.service"]
    assert "hunter2" not in units["db.service"]
    assert {"Nodes=a", "TimeoutStopSec=5", "ExecStart=(omitted)"} <= set(units["db.service"].splitlines())


def test_passwords_and_tokens_are_masked_in_any_text() -> None:
    token = new_token("0" * 64)
    assert token.secret not in mask(f"join with {token.text}.")
    assert "hunter2" not in mask("""db.service:2: [X-Synod] HealthCheck=: 'check "hunter2" >x' is wrong""")
    assert mask('"https://u:p@etcd/ DB_PASSWORD=x"') == '"https://(omitted)@etcd/ DB_PASSWORD=(omitted)"'
