# SPDX-License-Identifier: LGPL-2.1-or-later
"""For ``synodctl verify``: compares a resource's parameters with the metadata of its resource agent.

A contradiction is no error, or an upgrade of a resource agent could prevent a failover.
"""

import difflib
import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from synod.base.errors import SynodError
from synod.config.drbd import is_drbd
from synod.config.finding import Finding
from synod.config.load import LoadedUnit
from synod.config.ocf import Resource, Setting, is_resource, parse_resource
from synod.fence.metadata import Metadata, Parameter, parse_metadata
from synod.host.paths import Paths
from synod.ocf.drbd.tools import Drbd
from synod.ocf.saved import NOT_INSTALLED_TEXT, api_environment, is_installed, node_name, program_of

METADATA_SEC: Final = 5
"""The timeout that nearly all resource agents suggest for meta-data."""
_PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
_UNLISTED: Final = ("trace_ra", "trace_file", "trace_dir", "OCF_CHECK_LEVEL")
"""The parameters that the shell library of resource-agents reads for each resource agent."""
_BOOLEANS: Final = ("true", "false", "yes", "no", "on", "off", "1", "0")


class MetadataCheck:
    """A check for config.verify.linter.verify(). It runs each resource agent once, without parameters."""

    def __init__(self, paths: Paths) -> None:
        self._paths = paths
        self._known: dict[str, Metadata | str] = {}

    def __call__(self, unit: LoadedUnit) -> Iterator[Finding]:
        """Yield the findings for a unit; none unless it is a resource with a valid [X-OCF] section."""
        resource = parse_resource(unit.name, unit.files)[0] if is_resource(unit.name) else None
        if resource is None:
            return
        agent, spec = resource.agent, unit.annotation.spec if unit.annotation else None
        if agent.value not in self._known:
            self._known[agent.value] = self._read(agent)
        metadata = self._known[agent.value]
        if isinstance(metadata, str):
            yield agent.finding(unit.name, "resource-agent", f"{agent.value} {metadata}")
            return
        yield from _parameters(unit.name, resource, metadata)
        if is_drbd(agent.value) and (spec is None or not spec.nodes or node_name(self._paths) in spec.nodes):
            yield from _drbd_settings(unit.name, resource)
        if resource.is_promotable and "promote" not in metadata.actions:
            yield agent.finding(
                unit.name, "resource-roles", f"{agent.value} has no roles", "remove Promotable="
            )
        elif resource.notifies and not resource.is_promotable and "promote" in metadata.actions:
            message = f"{agent.value} has roles, but no instance can be promoted"
            yield agent.finding(unit.name, "resource-roles", message, "add Promotable=yes")
        elif resource.is_promotable and not resource.notifies and "notify" in metadata.actions:
            message = f"{agent.value} takes notifications, and may need them to change its role"
            yield agent.finding(unit.name, "resource-roles", message, "add Notify=yes")
        elif resource.is_promotable and spec is not None and spec.instances == 1:
            message = "the resource has a single instance, and therefore no standby"
            yield agent.finding(unit.name, "resource-roles", message, "add Instances=all to [X-Synod]")

    def _read(self, agent: Setting) -> Metadata | str:
        """Return the metadata, or the end of a sentence that says why there is none."""
        if not is_installed(agent, self._paths):
            return NOT_INSTALLED_TEXT
        argv = [str(program_of(agent, self._paths)), "meta-data"]
        try:
            return parse_metadata(_output(argv, api_environment(agent, "verify", self._paths)))
        except (OSError, ValueError) as error:
            return f"gives no metadata: {error}; try: {' '.join(argv)}"


def _output(argv: list[str], environment: dict[str, str]) -> str:
    with subprocess.Popen(
        argv,
        env=environment | {"PATH": _PATH},
        cwd="/",
        start_new_session=True,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    ) as child:
        try:
            return child.communicate(timeout=METADATA_SEC)[0].decode(errors="replace")
        except subprocess.TimeoutExpired:
            with suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)
            raise TimeoutError(f"it has not ended within {METADATA_SEC} s") from None


def _drbd_settings(unit: str, resource: Resource) -> Iterator[Finding]:
    drbd = Drbd.of({name: one.value for name, one in resource.parameters.items()})
    try:
        lines = drbd.missing_settings() if drbd.name else ""
    except SynodError as error:
        yield resource.agent.finding(unit, "resource-agent", f"cannot check the handlers of DRBD: {error}")
        return
    if lines:
        message = f"the DRBD resource '{drbd.name}' is not promoted, because a failover could lose writes"
        hint = f"set this for it in {drbd.file}, and run 'drbdadm adjust {drbd.name}': {lines}"
        yield resource.agent.finding(unit, "drbd-handlers", message, hint)


def _parameters(unit: str, resource: Resource, metadata: Metadata) -> Iterator[Finding]:
    agent, known, code = resource.agent, metadata.parameters, "resource-parameter"
    given = {**resource.parameters, **resource.credentials}
    for name, setting in given.items():
        is_secret = name in resource.credentials
        if name not in known and name not in _UNLISTED:
            close = difflib.get_close_matches(name, known, 1)
            hint = f"did you mean '{close[0]}'?" if close else f"it has: {', '.join(known) or 'none'}"
            yield setting.finding(unit, code, f"{agent.value} has no parameter '{name}'", hint)
        elif name in known and not is_secret and (expected := _expected(known[name], setting.value)):
            yield setting.finding(unit, code, f"'{name}' of {agent.value} takes {expected}")
    for name, parameter in known.items():
        if parameter.is_required and not parameter.default and name not in given:
            message = f"{agent.value} requires the parameter '{name}'"
            yield agent.finding(unit, code, message, f"add Parameter={name}=VALUE")


def _expected(parameter: Parameter, value: str) -> str:
    """Describe the valid values; "" if this one is valid. Some defaults do not have the declared type."""
    if value in ("", parameter.default):
        return ""
    if parameter.kind == "integer" and not re.fullmatch(r"[-+]?\d+[a-zA-Z]{0,4}", value):  # also 30s or 4G
        return "a number"
    if parameter.kind == "boolean" and value.lower() not in _BOOLEANS:
        return "true or false"
    is_unlisted = parameter.choices and value not in parameter.choices
    return f"one of {', '.join(parameter.choices)}" if is_unlisted else ""
