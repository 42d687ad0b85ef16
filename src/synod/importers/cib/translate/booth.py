# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates booth.conf to the commands of synod-sites(7). Source: boothd(8).

The commands are comments: they are run once for all sites, after the sites are linked and booth has stopped.
"""

import re
import shlex
from typing import Final

from synod.base.ids import is_ticket_name
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec, format_span
from synod.config.terms import parse_condition
from synod.importers.cib.parse.companions import DEFAULTS, Companion, value_of
from synod.importers.cib.parse.document import Element
from synod.importers.cib.translate.translation import Translation
from synod.model.sites.rules import EXPIRY_USEC_MIN, SPAN_USEC_MAX

_EXPIRE_USEC: Final = 600 * USEC_PER_SEC
"""booth's default."""
_HINTS: Final = {
    **dict.fromkeys(("renewal-freq", "timeout", "retries"), "the renewals follow from the expiry"),
    "weights": "use --prefer with the names of the sites",
    "before-acquire-handler": "let a timer set an attribute, and test that with --condition",
}


def translate_booth(booth: Companion, result: Translation) -> list[str]:
    """Add the commands and the remarks, and return the names of the tickets. Raises ConfigError."""
    sites, arbitrators = booth.find("site"), booth.find("arbitrator")
    first = _address(booth, sites[0])
    result.commands.append(f"# At {first}: synodctl site init")
    for member in (*sites[1:], *arbitrators):
        option = " --arbitrator" if member.tag == "arbitrator" else ""
        result.commands.append(f"# At {_address(booth, member)}: synodctl site join NODE{option}")
    hint = f"link them with the commented commands, where NODE belongs to {first}; see synod-sites(7)"
    result.incomplete.append(
        booth.remark(sites[0], f"{len(sites) + len(arbitrators)} members of booth", hint)
    )
    names, defaults = [], list[Element]()
    for ticket in booth.find("ticket"):
        name = value_of(ticket)
        if name == DEFAULTS:
            defaults += ticket.children
            continue
        if not is_ticket_name(name):
            result.dropped.append(booth.remark(ticket, "ticket", "its name is invalid in Synod"))
            continue
        names.append(name)
        options = _options(booth, [*defaults, *ticket.children], result)
        result.commands.append(f"# {shlex.join(['synodctl', 'ticket', 'create', name, *options])}")
        hint = "when booth has stopped at all sites, create it with the commented command, and grant it"
        result.incomplete.append(booth.remark(ticket, f"ticket {name}", hint))
    return names


def _address(booth: Companion, member: Element) -> str:
    if not re.fullmatch(r"[\w.:%-]+", value_of(member), re.ASCII):
        raise booth.error(member, f"the {member.tag} is neither an address nor a host name; correct it")
    return value_of(member)


def _options(booth: Companion, settings: list[Element], result: Translation) -> list[str]:
    """Return the options of ``synodctl ticket create``. The last occurrence of a setting applies."""
    last, options = {one.tag: one for one in settings}, []
    for one in settings:
        if one.tag in _HINTS:
            result.dropped.append(booth.remark(one, one.tag, _HINTS[one.tag]))
    if value_of(last.get("mode")).lower() == "manual":
        return ["--manual"]
    expiry = _span(booth, last["expire"], EXPIRY_USEC_MIN, result) if "expire" in last else _EXPIRE_USEC
    options += ["--expiry", _text(expiry)]
    if "acquire-after" in last and (usec := _span(booth, last["acquire-after"], 0, result)):
        options += ["--acquire-after", _text(usec)]
    for one in settings:
        if one.tag == "attr-prereq":
            options += _condition(booth, one, result)
    return options


def _text(usec: int) -> str:
    return f"{usec // USEC_PER_MSEC}ms" if usec % USEC_PER_SEC else f"{usec // USEC_PER_SEC}s"


def _span(booth: Companion, setting: Element, least: int, result: Translation) -> int:
    """Return a time in microseconds, within the range that a ticket allows. Raises ConfigError."""
    found = re.fullmatch(r"([0-9]{1,10})(ms)?", value_of(setting))
    if found is None:
        raise booth.error(setting, f"{setting.tag} is not a time; write seconds, or a number with 'ms'")
    asked = int(found[1]) * (USEC_PER_MSEC if found[2] else USEC_PER_SEC)
    usec = min(max(asked, least), SPAN_USEC_MAX)
    if usec != asked:
        result.changed.append(booth.remark(setting, setting.tag, f"the limit is {format_span(Usec(usec))}"))
    return usec


def _condition(booth: Companion, setting: Element, result: Translation) -> list[str]:
    match value_of(setting).split():
        case ["auto", name, "eq" | "ne" as operator, value]:
            try:
                condition = parse_condition(f"{name}{'=' if operator == 'eq' else '!='}{value}")
            except ValueError:
                pass
            else:
                hint = f"set {name} with 'synodctl set-attribute' instead of geostore"
                result.changed.append(booth.remark(setting, setting.tag, hint))
                return ["--condition", str(condition)]
    result.dropped.append(booth.remark(setting, setting.tag, "see --condition in synod-sites(7)"))
    return []
