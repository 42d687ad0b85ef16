# SPDX-License-Identifier: LGPL-2.1-or-later
"""The files that the rows read: the units of a shape, and configurations of other cluster managers. Pure."""

from collections.abc import Sequence
from typing import Final

from harness.pacemaker import primitive
from simtest.shapes import KINDS, Unit

_PLAIN: Final = "[Service]\nExecStart=/bin/sleep infinity\n"
_SMALL: Final = f"{_PLAIN}ExecReload=/bin/true\n[Install]\nWantedBy=multi-user.target\n[X-Synod]\n"
_CIB: Final = """<cib validate-with="pacemaker-3.7" epoch="1" num_updates="0" admin_epoch="0"><configuration>
<crm_config/><nodes>{}</nodes><resources>{}</resources><constraints/></configuration><status/></cib>"""
_INSTANCE: Final = """vrrp_instance v{0} {{
    interface eth0
    virtual_router_id {0}
    priority {1}
    virtual_ipaddress {{
        10.77.1.{0}/16
    }}
}}
"""
_INSTANCES_MAX: Final = 254
"""Of keepalived on one interface."""


def files(units: Sequence[Unit]) -> dict[str, str]:
    """Return the texts by their relative paths.

    The rows about one unit use top.service, which comes after the last unit of each graph in the shape.
    """
    last = " ".join({unit.name.partition("-")[0]: unit.name for unit in units}.values())
    return {
        **{f"units/{unit.name}": unit.text for unit in units},
        "units/top.service": f"{_SMALL}Wants={last}\nAfter={last}\n",
        "units/all.service": KINDS["per-node"],
        "one/spare.service": _SMALL,
        **_fleet(len(units)),
        "cib.xml": _cib(len(units)),
        **{f"keepalived{node}.conf": _keepalived(len(units), 100 + node) for node in (1, 2)},
    }


def _fleet(size: int) -> dict[str, str]:
    """Return services in ordered and colocated groups of three."""
    follower = "[Unit]\nRequires=f{0}.service\nAfter=f{0}.service\n[X-Fleet]\nMachineOf=f{0}.service\n"
    return {
        f"fleet/f{number}.service": _PLAIN + (follower.format(number - 1) if number % 3 else "")
        for number in range(size)
    }


def _cib(size: int) -> str:
    """Return groups of an address and two services."""
    groups = (
        f'<group id="g{number}">'
        + primitive(f"ip{number}", "IPaddr2", ip=f"10.77.{1 + number // 250}.{1 + number % 250}")
        + "".join(f'<primitive id="{one}{number}" class="systemd" type="{one}{number}"/>' for one in "ab")
        + "</group>"
        for number in range(size // 3)
    )
    nodes = (f'<node id="{number}" uname="node{number}"/>' for number in (1, 2, 3))
    return _CIB.format("".join(nodes), "".join(groups))


def _keepalived(size: int, priority: int) -> str:
    """Return an instance for every four units."""
    return "".join(_INSTANCE.format(1 + one, priority) for one in range(min(size // 4, _INSTANCES_MAX)))
