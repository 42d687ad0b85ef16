# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks the files of an instance of synod-ocf@.service(8). ocf/metadata.py asks its resource agent."""

from collections.abc import Iterator
from pathlib import Path

from synod.config.finding import Finding, finding
from synod.config.load import LoadedUnit
from synod.config.ocf import NO_AGENT, SECTION, is_resource, parse_resource
from synod.config.verify.files import DROPIN
from synod.config.verify.view import View, at_assignment


def resource(view: View, unit: LoadedUnit) -> Iterator[Finding]:
    """Report an invalid or misplaced [X-OCF] section, and Restart= of an exclusive resource."""
    if not is_resource(unit.name):
        message = f"[{SECTION}] is ignored, because the unit is no instance of synod-ocf@.service"
        for file in unit.files:
            for line in (head.line for head in file.headers if head.name == SECTION):
                yield finding("no-effect", message, file=file.path, line=line, unit=unit.name)
    elif not unit.is_masked:
        errors = parse_resource(unit.name, unit.files)[1]
        yield from (one for one in errors if one.message != NO_AGENT or _is_configured(view, unit))
        spec = view.spec(unit.name)
        if spec is not None and spec.is_exclusive and unit.value("Service", "Restart") not in ("", "no"):
            message, hint = "systemd would forget a failed stop", "remove it; the cluster restarts the unit"
            yield at_assignment(unit, "bad-resource", "Service", "Restart", message, hint=hint)


def _is_configured(view: View, unit: LoadedUnit) -> bool:
    """Whether the administrator's files name the instance. A removed one may keep its generated drop-in."""
    own = (path for file in unit.files if unit.name in (path := Path(file.path)).parent.name + path.name)
    return unit.name in view.named or any(not path.name.startswith(Path(DROPIN).stem) for path in own)
