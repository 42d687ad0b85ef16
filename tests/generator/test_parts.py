# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parts that have no file of their own, or whose files do not name their owner (docs/safety.md, 2.6)."""

from pathlib import Path

from tests.generator.test_other_generators import GRANT, generate, lines

EXCLUSIVE = "[X-Synod]\n"
SERVICE = "[Service]\nExecStart=/bin/true\n"
PART = "[Unit]\nPartOf=db.service\n"


def parts(tmp_path: Path, units: dict[str, str]) -> list[str]:
    files = {f"etc/systemd/system/{name}": text for name, text in {"db.service": EXCLUSIVE, **units}.items()}
    table = generate(tmp_path, files)[0] / "synod-parts"
    return table.read_text().splitlines() if table.exists() else []


def test_an_instance_that_names_its_owner(tmp_path: Path) -> None:
    units = {
        "every.service": "[X-Synod]\nInstances=all\n",
        "srv.mount": EXCLUSIVE,
        "vm@one.service": EXCLUSIVE,
        "log@.service": "[Unit]\nPartOf=%i.service\n",
        "scrub@.service": "[Unit]\nBindsTo=%i.mount\n",
        "report@.service": "[Unit]\nPartOf=scrub@%i.service\n",
    }
    assert parts(tmp_path, units) == [
        "log@db.service db.service",
        "log@vm@one.service vm@one.service",
        "report@srv.service srv.mount",
        "scrub@srv.service srv.mount",
    ]
    assert f"{GRANT}db.service" in lines(tmp_path / "normal", "log@db.service")


def test_the_services_that_parts_activate(tmp_path: Path) -> None:
    units = {
        "dump.timer": PART,
        "spool.path": f"{PART}[Path]\nUnit=load.service\n",
        "query.socket": "[Socket]\nAccept=yes\n",
        "query.socket.d/db.conf": PART,
        **dict.fromkeys(("dump.service", "load.service", "query.service", "query@.service"), SERVICE),
    }
    services = [line for line in parts(tmp_path, units) if ".service " in line]
    assert services == [f"{name}.service db.service" for name in ("dump", "load", "query@")]
    assert {f"{GRANT}db.service", "PartOf=db.service"} <= set(lines(tmp_path / "normal", "dump.service"))


def test_the_template_that_a_template_activates(tmp_path: Path) -> None:
    units = {
        "vm@.service": EXCLUSIVE,
        "dump@.timer": "[Unit]\nPartOf=vm@%i.service\n",
        "dump@.service": SERVICE,
        "dump@own.service": PART,
    }
    assert parts(tmp_path, units) == [
        "dump@.service vm@%i.service",
        "dump@.timer vm@%i.service",
        "dump@own.service db.service vm@own.service",
    ]


def test_a_service_that_is_annotated_or_has_an_ungated_trigger_is_no_part(tmp_path: Path) -> None:
    units = {
        "db.socket": PART,
        "db-rotate.timer": f"{PART}[Timer]\nUnit=rotate.service\n",
        "rotate.timer": "[Timer]\nOnCalendar=daily\n",
        "rotate.service": SERVICE,
    }
    assert parts(tmp_path, units) == ["db-rotate.timer db.service", "db.socket db.service"]
