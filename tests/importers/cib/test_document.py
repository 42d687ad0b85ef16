# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parsing of untrusted XML: which documents are rejected, and the line numbers of errors."""

from pathlib import Path

import pytest

from synod.base.errors import ConfigError
from synod.importers.cib.load import load_file
from synod.importers.cib.parse.document import DEPTH_MAX, read

BOMB = '<!DOCTYPE cib [<!ENTITY a "aaaa"><!ENTITY b "&a;&a;">]><cib>&b;</cib>'


def refusal(path: Path, text: str | bytes) -> str:
    path.write_bytes(text if isinstance(text, bytes) else text.encode())
    with pytest.raises(ConfigError) as error:
        load_file(path)
    return str(error.value)


@pytest.mark.parametrize(
    ("text", "line", "reason"),
    [
        (BOMB, 1, "a document type or entity"),
        ('<?xml version="1.0"?>\n<!DOCTYPE cib SYSTEM "file:///etc/passwd">\n<cib/>', 2, "a document type"),
        ("<cib>\n<configuration>\n</cib>", 3, "invalid XML: mismatched tag"),
        ('<?xml version="1.0" encoding="none"?><cib/>', 1, "invalid XML: unknown encoding"),
        ("", 1, "invalid XML: no element found"),
        ("<cib>\n&x;</cib>", 2, "invalid XML: undefined entity"),
        (b"<cib>\n\xff</cib>", 2, "invalid XML: not well-formed"),
        ("node 1: a\nprimitive b Dummy\n", 1, "'crm configure show', not XML; run: cibadmin --query"),
        ("Cluster Name: shop\nCorosync Nodes:\n", 1, "'pcs config', not XML; run: pcs cluster cib"),
        (b"BZh9\xff", 1, "not the XML of a CIB"),
        ("\n<html/>", 2, "<html> is not a CIB"),
        ("<cib>\n" + "<a>" * DEPTH_MAX + "</a>" * DEPTH_MAX + "</cib>", 2, "levels"),
    ],
)
def test_what_is_refused(tmp_path: Path, text: str | bytes, line: int, reason: str) -> None:
    found = refusal(tmp_path / "cib.xml", text)
    assert found.startswith(f"{tmp_path}/cib.xml:{line}: ")
    assert reason in found


def test_instances_are_bounded(tmp_path: Path) -> None:
    text = """<cib><configuration><resources>
        <clone id="many"><meta_attributes id="m"><nvpair id="n" name="clone-max" value="999999999999"/>
        </meta_attributes><primitive id="one" class="ocf" provider="pacemaker" type="Dummy"/></clone>
        </resources></configuration></cib>"""
    path = tmp_path / "cib.xml"
    assert refusal(path, text) == f"{path}:2: more than 100000 instances"


def test_elements_know_their_lines(tmp_path: Path) -> None:
    (tmp_path / "cib.xml").write_text("<cib>\n <configuration>\n  <nodes/></configuration></cib>")
    assert [element.line for element in read(tmp_path / "cib.xml").walk()] == [1, 2, 3]
