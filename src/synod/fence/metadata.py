# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses the XML that a fence agent prints for the action "metadata". It runs no program.

Source: fence-agents, FenceAgentAPI; the format is that of OCF resource agents.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from xml.etree import ElementTree

from synod.early.unit_syntax import parse_boolean


@dataclass(frozen=True, slots=True, kw_only=True)
class Parameter:
    """An option that a fence agent accepts."""

    name: str
    """The current name. An option may also be listed under an obsolete name, such as ipaddr for ip."""
    kind: str
    """The content type, such as "boolean", "second" or "string"."""
    default: str
    is_required: bool = False
    summary: str = ""
    choices: tuple[str, ...] = ()
    """The values of an option of the type "select"."""

    @property
    def is_on_by_default(self) -> bool:
        """Whether the default is a true boolean."""
        return bool(parse_boolean(self.default))


@dataclass(frozen=True, slots=True, kw_only=True)
class Metadata:
    """What a fence agent says about itself."""

    name: str
    parameters: Mapping[str, Parameter]
    """The options, by each name under which they are listed."""
    actions: tuple[str, ...]
    unfences: bool
    """Whether a node has to run the action "on" when it boots: the agent leaves a fenced node running."""
    summary: str = ""
    description: str = ""

    def spelling(self, key: str) -> str | None:
        """Return the listed name of an option, where "-" stands for "_"; None if the option is unknown."""
        if key in self.parameters:
            return key
        wanted = key.replace("-", "_")
        return next((name for name in self.parameters if name.replace("-", "_") == wanted), None)


def parse_metadata(text: str) -> Metadata:
    """Parse an agent's output. Raises ValueError if it is not the metadata of a fence agent."""
    try:
        root = ElementTree.fromstring(text.lstrip())  # noqa: S314 (from a program that root has chosen)
    except ElementTree.ParseError as error:
        raise ValueError(f"its output is not XML ({error})") from None
    actions = root.findall("actions/action")
    if root.tag != "resource-agent" or not actions:
        raise ValueError("its output lists no actions")
    listed = root.findall("parameters/parameter")
    successors = {element.get("obsoletes"): element.get("name", "") for element in listed}
    parameters = {}
    for element in listed:
        name, content = element.get("name", ""), element.find("content")
        facts = content.attrib if content is not None else {}
        parameters[name] = Parameter(
            name=successors.get(name, name),
            kind=facts.get("type", ""),
            default=facts.get("default", ""),
            is_required=element.get("required") == "1",
            summary=_line(element.findtext("shortdesc", "")),
            choices=tuple(option.get("value", "") for option in element.findall("content/option")),
        )
    return Metadata(
        name=root.get("name", ""),
        summary=_line(root.get("shortdesc", "")),
        description=_line(root.findtext("longdesc", "")),
        parameters=parameters,
        actions=tuple(action.get("name", "") for action in actions),
        unfences=any(action.get("name") == "on" and action.get("automatic") == "1" for action in actions),
    )


def _line(text: str) -> str:
    return " ".join(text.split())
