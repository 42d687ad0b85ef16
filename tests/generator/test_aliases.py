# SPDX-License-Identifier: LGPL-2.1-or-later
"""The generator and the agent's parser replace the same aliases in an annotation."""

from pathlib import Path

from synod.config.dropins import scan
from synod.config.load import load_unit
from synod.config.specifiers import Host
from tests.generator.test_other_generators import generate, lines

MEANINGS = {
    "mysql": "mariadb",
    "old@1": "new@1",
    "redis": "redis-server",
    "far@1": "remote@1",
    "here": "here",
}


def test_local_files_come_before_the_aliases_of_other_nodes(tmp_path: Path) -> None:
    units = tmp_path / "root/etc/systemd/system"
    units.mkdir(parents=True)
    for name in "mariadb", "new@", "here":
        (units / f"{name}.service").write_text("[X-Synod]\n")
    (units / "mysql.service").symlink_to("mariadb.service")
    (units / "old@.service").symlink_to("new@.service")
    (units / "web.service").write_text("[X-Synod]\n" + "".join(f"Wants={one}.service\n" for one in MEANINGS))
    remote = {"redis": "redis-server", "far@": "remote@", "mysql": "other", "here": "other"}
    text = "".join(f"{name}.service {unit}.service\n" for name, unit in remote.items())
    normal, _ = generate(tmp_path, {"etc/synod/aliases": text})
    expected = [f"{unit}.service" for unit in MEANINGS.values()]
    mirrors = [line for line in lines(normal, "web.service") if "synod-mirror@" in line]
    assert mirrors == [f"Wants=synod-mirror@{unit}.target" for unit in expected]
    index = scan(tmp_path / "root")
    spec = load_unit(index, "web.service", Host(resolve=index.cluster_name)).annotation.spec
    assert sorted(spec.wants) == sorted(expected)
