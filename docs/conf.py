# SPDX-License-Identifier: LGPL-2.1-or-later
"""The settings of Sphinx for ``make docs``. docs/man and docs/examples link the shipped sources in."""

import re
import sys
from pathlib import Path

from pygments.lexer import RegexLexer, bygroups
from pygments.lexers.special import TextLexer
from pygments.token import Generic, Text
from sphinx.application import Sphinx

ROOT = Path(__file__).parents[1]
sys.path.insert(0, str(ROOT / "src"))

from synod import __version__  # noqa: E402

project, release = "Synod", __version__
extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx.ext.autosectionlabel"]
html_theme, html_title = "furo", f"Synod {release}"
html_show_copyright = False
highlight_language = "session"
smartquotes = False  # it would turn the two hyphens of an option into a dash
autodoc_member_order = "bysource"
autodoc_default_options = {"members": True, "undoc-members": True}
autosectionlabel_prefix_document = True
myst_heading_anchors = 2
suppress_warnings = ["autosectionlabel.*"]  # a page may use a title twice

PAGES = {path.stem for path in (ROOT / "man").glob("*.rst")}
HEAD = re.compile(r"^=+\n.+\n=+\n\n-+\n(.+)\n-+\n\n(?::.+\n)+", re.MULTILINE)
"""The name, the summary and the fields with which rst2man(1) begins a page."""
REFERENCE = re.compile(r"\*\*([\w.@-]+)\*\*\\?\((\d)\)")
RECIPE = re.compile(r"examples/([\w-]+)/README")
UNIT_SUFFIXES = {".service", ".mount", ".target", ".timer", ".container"}


class SessionLexer(RegexLexer):
    """Sets the commands after a prompt such as ``node1,node2#`` apart from their output."""

    tokens = {
        "root": [
            (r"([\w,]+# |\$ |> )(.*\n)", bygroups(Generic.Prompt, Generic.Strong)),
            (r".*\n", Text),
        ]
    }


def convert_manual(_app: Sphinx, document: str, source: list[str]) -> None:
    """Title a manual page as ``synodctl(1)``, and turn each mention of one of our pages into a link."""
    if document.startswith("man/"):
        name, _, section = document.removeprefix("man/").rpartition(".")
        title = f"{name}({section})"
        rule = "=" * len(title)
        source[0] = HEAD.sub(lambda head: f"{rule}\n{title}\n{rule}\n\n{head[1]}\n", source[0], count=1)
    source[0] = REFERENCE.sub(_link, source[0])


def _link(mention: re.Match[str]) -> str:
    page = f"{mention[1]}.{mention[2]}"
    return f":doc:`/man/{page}`" if page in PAGES else mention[0]


def append_files(_app: Sphinx, document: str, source: list[str]) -> None:
    """End a recipe with the files of its directory, the unit files and their drop-ins first."""
    if not (recipe := RECIPE.fullmatch(document)):
        return
    directory = ROOT / "examples" / recipe[1]
    files = [
        path.relative_to(directory)
        for path in directory.rglob("*")
        if path.is_file() and path.name != "README.md" and path.suffix != ".pyc"
    ]
    source[0] += "\n## Files\n"
    for path in sorted(files, key=lambda path: (not _is_unit(path), path)):
        language = "ini" if _is_unit(path) else "text"
        source[0] += f"\n```{{literalinclude}} {path}\n:caption: '`{path}`'\n:language: {language}\n```\n"


def _is_unit(path: Path) -> bool:
    return path.suffix in UNIT_SUFFIXES or path.parent.suffix == ".d"


def setup(app: Sphinx) -> None:
    """Register the conversions and the lexers."""
    app.connect("source-read", convert_manual)
    app.connect("source-read", append_files)
    app.add_lexer("session", SessionLexer)
    app.add_lexer("mermaid", TextLexer)  # to draw these diagrams would need a script from the network
