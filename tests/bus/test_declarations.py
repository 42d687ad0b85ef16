# SPDX-License-Identifier: LGPL-2.1-or-later
"""The code, the installed introspection XML, the polkit policy and org.synod1(5) agree."""

import os
import re
from xml.etree import ElementTree

import pytest

from synod.bus.declarations import DOCTYPE
from synod.bus.main import INTERFACES
from synod.bus.service import Interface
from synod.client.errors import ERRORS
from synod.fenced.bus import Fence
from tests.paths import ROOT
from tests.test_man import bold, section, source, terms

SHARE = ROOT / "packaging/tree/usr/share"
XML = SHARE / "dbus-1/interfaces"
LICENCE = "<!-- SPDX-License-Identifier: LGPL-2.1-or-later -->\n"
EVERY_INTERFACE = pytest.mark.parametrize("interface", [*INTERFACES, Fence], ids=lambda one: one.NAME)


@EVERY_INTERFACE
def test_the_xml_is_that_of_the_code(interface: type[Interface]) -> None:
    file, text = XML / f"{interface.NAME}.xml", f"{DOCTYPE}{LICENCE}<node>\n{interface.to_xml()}</node>\n"
    if os.environ.get("SYNOD_REWRITE"):
        file.write_text(text)
    assert file.read_text() == text


def test_no_other_xml_is_installed() -> None:
    assert {file.stem for file in XML.iterdir()} == {one.NAME for one in (*INTERFACES, Fence)}


def term_of(member: ElementTree.Element) -> str:
    """Return ``**A** (in s x, out o y)``, ``**B** (signal s x)`` or ``**C** (property s)``."""
    words = [" ".join(filter(None, map(one.get, ("direction", "type", "name")))) for one in member]
    kind = "" if member.tag == "method" else member.tag
    inside = f"{kind} {member.get('type') or ', '.join(words)}".strip()
    return f"**{member.get('name')}** ({inside})"


@EVERY_INTERFACE
def test_the_manual_describes_the_members_of_the_xml(interface: type[Interface]) -> None:
    page = "org.synod1.Fence.5" if interface is Fence else "org.synod1.5"
    text = section(page, f"THE {interface.NAME.rpartition('.')[2].upper()} INTERFACE")
    described = re.findall(r"\*\*[A-Z]\w+\*\* \(.*?\)(?=, \*|$)", "\n".join(terms(text)), re.M)
    (members,) = ElementTree.parse(XML / f"{interface.NAME}.xml").getroot()
    assert sorted(described) == sorted(map(term_of, members))


def test_the_equivalents_of_corosync_exist() -> None:
    named = set(re.findall(r"\*([A-Z]\w+\.[A-Z]\w+)\*", source("synod-corosync.7")))
    members = {f"{one.NAME}.{name}" for one in INTERFACES for name in (*one.METHODS, *one.PROPERTIES)}
    assert named
    assert {f"org.synod1.{name}" for name in named} <= members


def test_the_manual_describes_the_errors() -> None:
    expected = [f"**{name}** ({kind.__name__})" for name, kind in ERRORS.items()]
    assert sorted(terms(section("org.synod1.5", "ERRORS"))) == sorted(expected)


def test_the_manual_describes_the_actions_and_the_service_may_check_them() -> None:
    actions = ElementTree.parse(SHARE / "polkit-1/actions/org.synod1.policy").findall("action")
    described = {bold(term)[0] for term in terms(section("org.synod1.5", "POLKIT ACTIONS"))}
    assert described == {action.get("id") for action in actions}
    owners = {action.findtext("annotate[@key='org.freedesktop.policykit.owner']") for action in actions}
    assert owners == {"unix-user:synod-api"}
