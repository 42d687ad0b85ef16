# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.config.secrets: which lines of a unit file have a password."""

from pathlib import Path

import pytest

from synod.config.secrets import password_line, without_password
from synod.early.unit_syntax import parse
from tests.paths import ROOT

PASSWORDS = (
    "Parameter=replication_passwd=canary",
    'Parameter=incoming_password="canary and more"',
    "Parameter=bindpw=$canary",
    "Parameter=password=no-canary",
    "Parameter=url=mysql://me:canary@db/",
    "Environment=A=1 MYSQL_PWD=canary",
    'Environment="DB_PASS=canary"',
    "Environment=AWS_SECRET_ACCESS_KEY=canary",
    "Environment=API_KEY=canary",
    "Environment=REDISCLI_AUTH=canary",
    "#Environment=PGPASSWORD=canary",
    "Options=username=me,password=canary",
    "SetCredential=db:canary",
    "ExecStart=/usr/bin/redis-server --requirepass canary",
    "ExecStart=/bin/x --db-password 'canary'",
    "ExecStart=/bin/x --token=canary",
    "ExecStart=/bin/x --password \\\n  canary",
    "HealthCheck=mysqladmin -u root -pcanary ping",
    "HealthCheck=/usr/bin/redis-cli -h db -a canary ping",
    "HealthCheck=curl -fs -u me:canary http://localhost/",
    "HealthCheck=curl -H 'Authorization: Bearer canary' http://localhost/",
    "HealthCheck=curl -H 'X-Auth-Token: canary' http://localhost/",
    """HealthCheck=curl -d '{"password": "canary"}' http://localhost/""",
    "HealthCheck=ipmitool -H bmc -P canary power status",
    "HealthCheck=sshpass -p canary ssh db true",
)
HARMLESS = (
    "Credential=password=db",
    "LoadCredential=api-token:db.token",
    "SetCredentialEncrypted=db:k6iUCUh0RJCQyvL8k8q1UyAAAAABAAAADAAAABAAAAC1lFmbWAqWZ8dCCQkAAAAA=",
    "Secret=db,type=env,target=PASSWORD",
    "Parameter=secret=/etc/db.secret",
    "Parameter=password=",
    'Parameter=password=""',
    "Parameter=bypass=cache",
    "Environment=MYSQL_ALLOW_EMPTY_PASSWORD=yes PASSWORD_FILE=db.txt",
    "Environment=ETCD_INITIAL_CLUSTER_TOKEN=etcd-1",
    "Environment=PASSWORD=%d/db",
    "Where=community=east",
    "Description=Forward password requests to the token service",
    "ExecStart=/bin/x --password=${PASSWORD} --token $TOKEN --url=db://me:${PASSWORD}@db/",
    "ExecStart=sh -c 'x --password \"$$(cat /etc/db)\"'",
    "ExecStart=/bin/x --password \\\n  ${PASSWORD}",
    """HealthCheck=sh -c 'db_pass=$(cat /etc/db); x --password "$db_pass"'""",
    "ExecStart=systemctl --no-ask-password start x",
    "ExecStart=/bin/x --password --verbose --token-file db",
    "ExecStart=podman run --secret db --secret=web --user 1000:1000 -p 80:80 image",
    "HealthCheck=mysqladmin --port=3306 -P 3306 --protocol=tcp ping",
    "HealthCheck=redis-cli -p 6379 ping",
    "HealthCheck=curl -u me http://localhost:80/a@b",
)


@pytest.mark.parametrize("line", PASSWORDS)
def test_a_password_is_found(line: str) -> None:
    assert password_line(parse(f"[Service]\n{line}\n".encode(), "x")) == 2
    assert "canary" not in without_password(line.replace("\\\n", ""))


@pytest.mark.parametrize("line", HARMLESS)
def test_a_reference_is_no_password(line: str) -> None:
    assert password_line(parse(f"[Service]\n{line}\n".encode(), "x")) == 0


def test_no_shipped_unit_is_refused() -> None:
    places = Path("/usr/lib/systemd/system"), ROOT / "units", ROOT / "examples"
    patterns = "*.service", "*.mount", "*.container", "*.d/*.conf"
    paths = [path for place in places for one in patterns for path in place.rglob(one) if path.is_file()]
    assert len(paths) > 100
    assert [path for path in paths if password_line(parse(path.read_bytes(), ""))] == []
