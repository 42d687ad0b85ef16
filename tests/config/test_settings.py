# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.config.settings: which configuration files apply, and the errors for invalid settings."""

import pytest

from synod.base.errors import ConfigError
from synod.config.schema import SETTINGS, Settings
from synod.config.settings import load_host, load_settings, settings_files
from synod.config.verify.linter import verify
from synod.model.attributes import INFINITY
from synod.model.spec import UnitSpec
from tests.config.units import load_units

ETC = "etc/synod"
RUN = "run/synod"
LOCAL = "usr/local/lib/synod"
USR = "usr/lib/synod"


UNIT = "[Service]\nExecStart=/bin/true\nTimeoutStopSec=9\n[X-Synod]\nFailback=no\n"


def put(root, name, text):
    path = root / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def test_without_files_all_is_default(tmp_path):
    loaded = load_settings(tmp_path)
    assert loaded.files == ()
    assert loaded.warnings == ()
    assert not loaded.origins
    for row in SETTINGS:
        assert getattr(loaded.settings, row.field) == row.default


def test_all_settings(tmp_path):
    put(
        tmp_path,
        f"{ETC}/synod.conf",
        "[Cluster]\nAddress=192.0.2.1\nPort=9000\n[Log]\nElectionTimeoutSec=2s\nHeartbeatSec=200ms\n"
        "[Agent]\nLogLevel=debug\n[Defaults]\nDependencyTimeoutSec=1min\n",
    )
    settings = load_settings(tmp_path).settings
    assert (settings.address, settings.port, settings.log_level) == ("192.0.2.1", 9000, "debug")
    assert settings.dependency_timeout_usec == 60_000_000
    timing = settings.timing()
    assert (timing.heartbeat, timing.election_min, timing.election_max) == (200_000, 2_000_000, 3_000_000)


def test_the_defaults_of_units_are_those_of_the_annotation():
    spec = UnitSpec(unit="web.service")
    for name, value in Settings(**{row.field: row.default for row in SETTINGS}).of_units.items():
        assert getattr(spec, name) == value, name


def test_defaults_of_units_are_read_as_in_annotations(tmp_path):
    text = "Where=health!=red role!=witness\nStickiness=INFINITY\nOnNodeShutdown=wait:1min\nFailback=yes\n"
    put(tmp_path, f"{ETC}/synod.conf", f"[Defaults]\n{text}")
    put(tmp_path, "etc/systemd/system/web.service", UNIT)
    annotation = load_units(tmp_path, ["web.service"], load_host(tmp_path))["web.service"].annotation
    assert [str(one) for one in annotation.spec.where] == ["health!=red", "role!=witness"]
    assert (annotation.spec.stickiness, annotation.spec.shutdown_wait_usec) == (INFINITY, 60_000_000)
    assert not annotation.spec.fails_back
    assert verify(tmp_path) == []
    put(tmp_path, "etc/systemd/system/web.service.d/x.conf", "[X-Synod]\nWhere=health=red\n")
    (found,) = verify(tmp_path)
    assert "health" in found.message


@pytest.mark.parametrize("line", ["Where=health", "Stickiness=-1", "FailureExpireSec=no", "MoveMode=live"])
def test_a_default_that_no_annotation_could_have_is_refused(tmp_path, line):
    put(tmp_path, f"{ETC}/synod.conf", f"[Defaults]\n{line}\n")
    with pytest.raises(ConfigError, match=rf"synod\.conf:2: \[Defaults\] {line.partition('=')[0]}=: "):
        load_settings(tmp_path)


def test_only_the_first_main_file_counts(tmp_path):
    put(tmp_path, f"{USR}/synod.conf", "[Cluster]\nPort=1\n[Agent]\nLogLevel=debug\n")
    put(tmp_path, f"{RUN}/synod.conf", "[Cluster]\nPort=2\n")
    loaded = load_settings(tmp_path)
    assert loaded.settings.port == 2
    assert loaded.settings.log_level == "info"
    assert loaded.origins == {"port": f"{tmp_path}/{RUN}/synod.conf:2"}


def test_dropins_come_by_name_over_the_main_file(tmp_path):
    put(tmp_path, f"{ETC}/synod.conf", "[Cluster]\nPort=1\n")
    put(tmp_path, f"{USR}/synod.conf.d/50-b.conf", "[Cluster]\nPort=5\n")
    put(tmp_path, f"{ETC}/synod.conf.d/10-a.conf", "[Cluster]\nPort=2\n")
    put(tmp_path, f"{LOCAL}/synod.conf.d/20-c.conf", "[Cluster]\nPort=3\n")
    put(tmp_path, f"{RUN}/synod.conf.d/20-c.conf", "[Cluster]\nPort=4\n")
    put(tmp_path, f"{RUN}/synod.conf.d/README", "[Cluster]\nPort=6\n")
    names = [path.removeprefix(f"{tmp_path}/") for path in settings_files(tmp_path)]
    assert names == [
        f"{ETC}/synod.conf",
        f"{ETC}/synod.conf.d/10-a.conf",
        f"{RUN}/synod.conf.d/20-c.conf",
        f"{USR}/synod.conf.d/50-b.conf",
    ]
    assert load_settings(tmp_path).settings.port == 5


def test_a_link_to_dev_null_hides(tmp_path):
    put(tmp_path, f"{USR}/synod.conf.d/x.conf", "[Cluster]\nPort=5\n")
    put(tmp_path, f"{USR}/synod.conf", "[Cluster]\nPort=6\n")
    (tmp_path / ETC / "synod.conf.d").mkdir(parents=True)
    (tmp_path / ETC / "synod.conf.d/x.conf").symlink_to("/dev/null")
    (tmp_path / ETC / "synod.conf").symlink_to("/dev/null")
    assert load_settings(tmp_path).files == ()


def test_an_empty_assignment_brings_the_default_back(tmp_path):
    put(tmp_path, f"{USR}/synod.conf", "[Cluster]\nPort=5\n")
    put(tmp_path, f"{ETC}/synod.conf.d/x.conf", "[Cluster]\nPort=\n")
    loaded = load_settings(tmp_path)
    assert loaded.settings.port == 8470
    assert not loaded.origins


def test_unknown_names_warn_with_their_place(tmp_path):
    put(tmp_path, f"{ETC}/synod.conf", "[Cluster]\nPorts=5\n[Other]\nPort=1\nnonsense\n")
    path = f"{tmp_path}/{ETC}/synod.conf"
    assert sorted(load_settings(tmp_path).warnings) == [
        f"{path}:2: [Cluster] has no setting 'Ports=' (did you mean Port=?), ignoring",
        f"{path}:4: unknown section [Other], ignoring",
        f"{path}:5: 'nonsense' has no '=', ignoring",
    ]


@pytest.mark.parametrize(
    ("text", "place"),
    [
        ("[Cluster]\nLeaseSec=4999ms\n", ":2: [Cluster] LeaseSec=: write a time span from 5s to 5min"),
        ("[Cluster]\nLeaseSec=infinity\n", ":2: [Cluster] LeaseSec=: "),
        ("[Cluster]\nPort=0\n", ":2: [Cluster] Port=: "),
        ("[Cluster]\n\nAddress=here\n", ":3: [Cluster] Address=: "),
        ("[Agent]\nLogLevel=loud\n", ":2: [Agent] LogLevel=: "),
        ("[Cluster\n", ":1: '[Cluster' is not"),
        ("[Log]\nHeartbeatSec=700ms\n", ":2: [Log] ElectionTimeoutSec= must be"),
        ("[Log]\nElectionTimeoutSec=100ms\nHeartbeatSec=10ms\n", ":2: [Log] ElectionTimeoutSec= must be"),
        ("[Log]\nLog=etcd\n", ":2: [Log] Log=etcd needs [Etcd] Endpoints=, which is not set"),
        ("[Etcd]\nEndpoints=etcd1:2379\n", ":2: [Etcd] Endpoints=: 'etcd1:2379' is not a URL like https://"),
    ],
)
def test_bad_values_are_errors_with_their_place(tmp_path, text, place):
    put(tmp_path, f"{ETC}/synod.conf", text)
    with pytest.raises(ConfigError) as raised:
        load_settings(tmp_path)
    assert str(raised.value).startswith(f"{tmp_path}/{ETC}/synod.conf{place}")


def test_a_file_that_cannot_be_read_is_an_error(tmp_path):
    (tmp_path / ETC / "synod.conf").mkdir(parents=True)
    with pytest.raises(ConfigError, match="cannot be read"):
        load_settings(tmp_path)
