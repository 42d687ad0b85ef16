# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds names of nodes and programs that do not exist. These are warnings, because both may come later."""

import re
from collections.abc import Collection, Iterator
from pathlib import Path

from synod.config.finding import Finding
from synod.config.load import LoadedUnit
from synod.config.specifiers import Host
from synod.config.terms import split_command
from synod.config.verify.view import SAMPLE_INSTANCE, at_mention
from synod.early.programs import absence
from synod.model.node_names import unknown_nodes


def strange_nodes(unit: LoadedUnit, members: Collection[str]) -> Iterator[Finding]:
    """Report each node that the annotation names and that is no member, at its first line."""
    annotation = unit.annotation
    if annotation is None or annotation.spec is None:
        return
    for name, hint in unknown_nodes(annotation.spec, members).items():
        word = re.compile(rf"(?<![\w.@-]){re.escape(name)}(?![\w.@-])")
        mention = next(
            (one for one in annotation.mentions if word.search(str(one.share or one.value))), None
        )
        if mention is not None and not _is_of_sample(unit, name):
            message = f"{mention.key}= names {name}, which is not a member"
            yield at_mention(mention, unit, "unknown-node", message, hint)


def missing_program(unit: LoadedUnit, host: Host, root: Path) -> Iterator[Finding]:
    """Report a HealthCheck= whose program is not an executable file below ``root``."""
    annotation = unit.annotation
    if annotation is None or annotation.spec is None or not annotation.spec.health_check:
        return
    program = split_command(annotation.health_check, unit.name, host)[0]
    if not _is_of_sample(unit, program) and (text := absence(program, str(root))):
        for mention in annotation.of("HealthCheck"):
            yield at_mention(mention, unit, "missing-program", f"HealthCheck= on this node: {text}")


def _is_of_sample(unit: LoadedUnit, name: str) -> bool:
    """Whether a name may come from %i of a template, for which the linter has made up an instance."""
    return f"@{SAMPLE_INSTANCE}." in unit.name and SAMPLE_INSTANCE in name
