# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds passwords that all users can read. A finding never quotes a value, because the agent logs it."""

from collections.abc import Iterator
from pathlib import Path

from synod.config.finding import Finding, finding
from synod.config.load import LoadedUnit
from synod.config.ocf import SECTION, parse_pair
from synod.config.secrets import SAFE_WAY, is_secret, line_has_password, private_part


def exposed_secrets(unit: LoadedUnit) -> Iterator[Finding]:
    """Check every line, because one that a later line overrides can still be read."""
    for file, one in unit.assignments(SECTION, "Parameter"):
        try:
            name, value = parse_pair(one.key, one.value)
        except ValueError:  # an empty assignment, or an error that the parser reports
            continue
        if is_secret(name, value) and private_part(Path(file.path)) is None:
            path = f"/etc/credstore/{unit.name}.{name}"
            message = f"all users can read the parameter '{name}', which may contain a password"
            hint = (
                f"if so, move the value to {path} (mode 0600) on each node, "
                f"write Credential={name}={name} here, and LoadCredential={name}:{path} in [Service]"
            )
            yield finding(
                "exposed-secret", message, file=file.path, line=one.line, unit=unit.name, hint=hint
            )
    for file in unit.files if unit.annotation else ():
        # A private file hides only [X-OCF]: systemd shows its settings, and a running check its command.
        is_private = private_part(Path(file.path)) is not None
        for one in file.assignments:
            is_evident = one.section != SECTION and line_has_password(f"{one.key}={one.value}")
            if is_evident or (is_private and one.key == "HealthCheck" and one.value):
                message = f"all users can see {one.key[:80]}=, which may contain a password"
                yield finding(
                    "exposed-secret", message, file=file.path, line=one.line, unit=unit.name, hint=SAFE_WAY
                )
