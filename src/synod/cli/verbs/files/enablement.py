# SPDX-License-Identifier: LGPL-2.1-or-later
"""``enable``, ``disable``, ``mask`` and ``unmask`` for the whole cluster.

As in systemctl(1), an unknown unit is the exit status 1, and changes none of the other units.
"""

from collections.abc import Iterable

import click

from synod.api import methods
from synod.api.client import AgentError
from synod.api.parameters import JobParams, MaskParams, UnitParams
from synod.api.reasons import first_names
from synod.api.replies import UnitDetails
from synod.base.errors import SynodError
from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.cli.common.names import with_suggestion
from synod.cli.common.options import Session, pass_session, request_options
from synod.cli.verbs.files import distribution
from synod.cli.verbs.unit import change_each, units_argument
from synod.config.dropins import UnitIndex, scan
from synod.config.load import host_below, load_unit
from synod.early.unit_search import is_generated
from synod.host.paths import Paths
from synod.model.files import enablement
from synod.model.transaction import masked

_INSTALL_KEYS = ("WantedBy", "RequiredBy", "UpheldBy", "Alias", "Also")


@click.command()
@units_argument
@click.option("--now", is_flag=True, help="Also start the units, and wait for that.")
@request_options
@pass_session
def enable(session: Session, units: tuple[str, ...], now: bool) -> int:
    """Enable units on all nodes."""
    rows = _known(session, units)
    for row in rows:
        if row["masked"]:
            raise SynodError(masked(UnitName(row["unit"])))
    _set_enabled(session, rows, is_enabled=True)
    return change_each(session, methods.START, _jobs(rows), waits=True) if now else 0


@click.command()
@units_argument
@click.option("--now", is_flag=True, help="Also stop the units, and wait for that.")
@request_options
@pass_session
def disable(session: Session, units: tuple[str, ...], now: bool) -> int:
    """Disable units on all nodes."""
    rows = _known(session, units)
    _set_enabled(session, rows, is_enabled=False)
    if now:
        return change_each(session, methods.STOP, _jobs(rows), waits=True)
    for unit in (row["unit"] for row in rows if row["desired"] == "started"):
        session.output.note(f"{unit} stays started, also after a reboot, until: synodctl stop {unit}")
    return 0


@click.command()
@units_argument
@click.option("--now", is_flag=True, help="Stop the units if they run, and wait for that.")
@request_options
@pass_session
def mask(session: Session, units: tuple[str, ...], now: bool) -> int:
    """Make it impossible to start units on any node."""
    rows = _known(session, units)
    for row in rows:
        session.change(methods.MASK, MaskParams(unit=row["unit"], now=now))
        session.output.note(f"Masked {row['unit']} in the cluster.")
    return change_each(session, methods.STOP, _jobs(rows), waits=True) if now else 0


@click.command()
@units_argument
@request_options
@pass_session
def unmask(session: Session, units: tuple[str, ...]) -> None:
    """Allow masked units to be started again."""
    for row in _known(session, units):
        session.change(methods.UNMASK, UnitParams(unit=row["unit"]))
        if row["masked"]:
            session.output.note(f"Unmasked {row['unit']}. To start it, run: synodctl start {row['unit']}")


def _known(session: Session, units: Iterable[str]) -> list[UnitDetails]:
    """Return each unit once, under its proper name. Raises SynodError for an unknown unit."""
    try:
        rows = [session.query(methods.SHOW, UnitParams(unit=unit)) for unit in units]
    except AgentError as error:
        if error.status != ExitStatus.NO_SUCH_UNIT:
            raise
        raise SynodError(with_suggestion(error)) from None
    return list({row["unit"]: row for row in rows}.values())


def _jobs(rows: Iterable[UnitDetails]) -> list[JobParams]:
    return [JobParams(unit=row["unit"], wait=True) for row in rows]


def _set_enabled(session: Session, rows: Iterable[UnitDetails], *, is_enabled: bool) -> None:
    """Distribute the request, and wait for the online nodes. Raises as distribution.distribute()."""
    verb, index = "enable" if is_enabled else "disable", scan(Paths.from_environment().root)
    units = []
    for unit in (row["unit"] for row in rows):
        if _is_static(index, unit):
            session.output.note(
                f"{unit} is generated or has no [Install] section; there is nothing to {verb}."
            )
        else:
            units.append(unit)

    def show(stored: distribution.Stored) -> None:
        if done := [one["node"] for one in stored.nodes if one["state"] == "installed"]:
            session.output.note(f"{verb.capitalize()}d {', '.join(units)} on {first_names(done, ', ')}.")
        for one in stored.nodes:
            if one["state"] == "absent":
                session.output.note(f"{one['node']} follows when it is online again.")
            elif one["state"] != "installed":
                session.output.warning(f"{one['node']}: {one['reason']}")

    files = dict(item for unit in units for item in enablement.dropin(unit, is_enabled=is_enabled).items())
    if files:
        distribution.distribute(session, files, list(files), show)


def _is_static(index: UnitIndex, name: str) -> bool:
    """Whether this node has the unit's file, and ``systemctl enable`` would create no link for it."""
    fragment, unit = index.find(name).fragment, load_unit(index, name, host_below(index.root))
    has_links = any(unit.value("Install", key) for key in _INSTALL_KEYS)
    return fragment is not None and (is_generated(str(fragment)) or not has_links)
