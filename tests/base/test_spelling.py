# SPDX-License-Identifier: LGPL-2.1-or-later
import pytest

from synod.base.spelling import nearest


@pytest.mark.parametrize(
    ("name", "known", "meant"),
    [
        ("ngnix.service", "nginx.service db.service", "nginx.service"),
        ("web.service", "db.service", ""),
        ("srv-data.service", "srv-data.mount db.service", "srv-data.mount"),
        ("reprot.service", "report.timer report.service", "report.service"),
        ("NODE2", "node1 node2", "node2"),
        ("node9", "node1 node2", ""),
        ("node1", "", ""),
    ],
)
def test_nearest(name: str, known: str, meant: str) -> None:
    assert nearest(name, known.split()) == meant
