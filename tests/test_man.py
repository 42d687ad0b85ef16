# SPDX-License-Identifier: LGPL-2.1-or-later
"""The manual pages build, pass the linter, and agree with the code."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from textwrap import dedent

import click
import pytest
from docutils.core import publish_string
from docutils.writers.manpage import Writer

from conformance.outcome import read
from conformance.table import table
from synod import __version__
from synod.api import replies
from synod.api.access import Access
from synod.api.methods import METHODS
from synod.base.exits import ExitStatus
from synod.cli.common.output import JSON_MODES
from synod.cli.common.program import INTERRUPTED
from synod.cli.main import SECTIONS, VERBS, synodctl
from synod.cli.verbs.status.hooks import environment
from synod.config.finding import CODES
from synod.config.keys import KEYS, SYSTEMD_KEYS
from synod.config.schema import DEFAULTS, SETTINGS
from synod.config.verify.linter import verify
from synod.model.attributes import PROPERTIES
from synod.model.events.records import Event, EventKind
from tests.paths import GOLDEN, ROOT

PAGES = sorted((ROOT / "man").glob("*.rst"))
NAMES = {tuple(page.name.split(".rst")[0].rsplit(".", 1)) for page in PAGES}
# As packaging/install calls rst2man.
DOCUTILS = {
    "halt_level": 2,
    "report_level": 2,
    "strip_comments": True,
    "datestamp": None,
    "generator": None,
    "output_encoding": "unicode",
}


def source(name: str) -> str:
    return (ROOT / "man" / f"{name}.rst").read_text()


def section(name: str, title: str) -> str:
    """The text of one section of a page, up to the next of its rank."""
    match = re.search(rf"^{re.escape(title)}\n=+\n(.*?)(?=^[^\n]+\n===|\Z)", source(name), re.M | re.S)
    assert match is not None, f"{name} has no section {title}"
    return match[1]


def terms(text: str) -> list[str]:
    """The first lines of definitions: not indented, with an indented line below."""
    return re.findall(r"^(\S.*)\n(?= {4}\S)", text, re.M)


def bold(text: str) -> list[str]:
    return re.findall(r"\*\*([^*]+)\*\*", text)


def roff(page: Path) -> str:
    text = publish_string(page.read_text(), writer=Writer(), settings_overrides=DOCUTILS)
    return subprocess.check_output(("sed", "-f", ROOT / "packaging/manpage.sed"), input=text, text=True)


def every_page() -> pytest.MarkDecorator:
    return pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)


def complaints(*words: str) -> tuple[str, str]:
    """Run a program and return its output and what it complains about."""
    environment = {"PATH": "/usr/bin:/bin", "LC_ALL": "C.UTF-8", "MANWIDTH": "80"}
    done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=True, env=environment)
    return done.stdout, done.stderr


@every_page()
def test_it_builds_and_lints(page: Path, tmp_path: Path) -> None:
    name, number = page.name.removesuffix(".rst").rsplit(".", 1)
    file = tmp_path / f"{name}.{number}"
    text = roff(page)
    title = re.escape(name).replace(r"\-", r"\\?-")
    header = rf'^\.TH "?{title}"? "?{number}"? "" "?{re.escape(__version__)}"? "?Synod"?$'
    assert re.search(header, text, re.M | re.I)  # releases of docutils differ in quotes and case
    file.write_text(text)
    if shutil.which("groff"):
        assert complaints("groff", "-man", "-ww", "-z", "-Tutf8", str(file)) == ("", "")
    if shutil.which("man"):
        shown, complaint = complaints("man", "--warnings", "-l", str(file))
        assert complaint == ""
        assert f"{name} - " in shown


@every_page()
def test_the_pages_of_ours_that_it_names_exist(page: Path) -> None:
    named = re.findall(r"\*\*(synod[a-z.-]*)\*\*\\?\((\d)\)", page.read_text())
    assert set(named) <= NAMES


def test_the_pages_that_units_name_exist() -> None:
    units = [path for path in (ROOT / "units").iterdir() if path.is_file()]
    named = {ref for unit in units for ref in re.findall(r"man:(synod[a-z.-]*)\((\d)\)", unit.read_text())}
    assert named
    assert named <= NAMES


# The page synodctl(1)


def commands() -> Iterator[tuple[str, click.Command]]:
    with click.Context(synodctl) as context:
        for name in synodctl.list_commands(context):
            command = synodctl.get_command(context, name)
            assert command is not None
            yield name, command


def options(command: click.Command) -> set[str]:
    return {
        option
        for parameter in command.params
        if isinstance(parameter, click.Option)
        for option in (*parameter.opts, *parameter.secondary_opts)
    }


COMMON = {"-h", "--help", *options(synodctl)}


def entries(text: str) -> list[tuple[str, str]]:
    """Each definition's first line, and the text below it without its indentation."""
    return [
        (term, dedent(body))
        for term, body in re.findall(r"^(\S.*)\n( {4}\S.*\n(?: {4}.*\n|\n)*)", text, re.M)
    ]


def named_options(text: str) -> set[str]:
    return {word for word in bold(text) if word.startswith("-")}


def below(command: click.Command) -> dict[str, click.Command]:
    found = command.commands if isinstance(command, click.Group) else {}
    return {name: one for name, one in found.items() if not one.hidden}


def verb_entries() -> Iterator[tuple[str, str, click.Command]]:
    """The first line, the text and the command of each verb. The lab leaves its verbs to its --help."""
    for (term, body), (name, command) in zip(
        entries(section("synodctl.1", "VERBS")), commands(), strict=True
    ):
        if name != "lab":
            yield term, body, command


def test_every_verb_has_an_entry_and_every_entry_is_a_verb() -> None:
    names = [bold(term)[0] for term in terms(section("synodctl.1", "VERBS"))]
    assert names == [name for name, _ in commands()]


def assert_synopsis(term: str, command: click.Command) -> None:
    assert named_options(term) == (set() if "[*options*]" in term else options(command) - COMMON), term
    arguments = [
        parameter.metavar or str(parameter.name).upper()
        for parameter in command.params
        if isinstance(parameter, click.Argument)
    ]
    behind_options = re.sub(r"\*\*--\S+ \*[\w=]+\*|\*\*[^*]+\*\*", "", term)
    assert re.findall(r"\*([A-Z]+)\*", behind_options) == re.findall(r"[A-Z]+", " ".join(arguments)), term


def test_entries_name_the_arguments_and_options_of_their_verb() -> None:
    for term, body, command in verb_entries():
        if not (subverbs := below(command)):
            assert_synopsis(term, command)
            continue
        lines = {bold(line)[0]: line for line in terms(body) if not line.startswith("**-")}
        assert set(lines) == set(subverbs), term
        for name, line in lines.items():
            assert_synopsis(line, subverbs[name])


def test_every_option_is_described_under_its_verb() -> None:
    known = set(COMMON)
    for term, body, command in verb_entries():
        own = options(command).union(*map(options, below(command).values())) - COMMON
        assert named_options(" ".join(line for line in terms(body) if line.startswith("**-"))) == own, term
        known |= own
    assert named_options(" ".join(terms(section("synodctl.1", "OPTIONS")))) == COMMON
    assert named_options(source("synodctl.1")) == known


def test_every_verb_of_the_lab_is_named_and_has_its_help() -> None:
    subverbs = below(dict(commands())["lab"])
    assert set(subverbs) <= set(bold(section("synodctl.1", "VERBS").partition("**lab**")[2]))
    for name, command in subverbs.items():
        assert command.help, name
        assert all(one.help for one in command.params if isinstance(one, click.Option)), name


def test_the_permissions_are_those_of_the_methods() -> None:
    """This covers the verbs that have the name of their method."""
    anyone, polkit, _ = section("synodctl.1", "PERMISSIONS").strip().split("\n\n")
    listed = {Access.ANYONE: {*bold(anyone), *SECTIONS["Inspection"]}, Access.POLKIT: set(bold(polkit))}
    for name in VERBS.keys() & METHODS.keys():
        access = Access.POLKIT if name == "lock" else METHODS[name].access  # the bus asks polkit for a lock
        assert [kind for kind, names in listed.items() if name in names] == [access] * (access in listed), (
            name
        )


def test_json_modes() -> None:
    entry = section("synodctl.1", "OPTIONS").partition("**--json**")[2].partition("**--no-legend**")[0]
    assert {mode for mode in JSON_MODES if f"*{mode}*" in entry} == set(JSON_MODES)


def test_exit_statuses_agree() -> None:
    text = section("synodctl.1", "EXIT STATUS")
    assert [int(term) for term in terms(text)] == [*map(int, ExitStatus), INTERRUPTED]


# The page synod-json(7)


@pytest.mark.parametrize(
    ("verb", "reply"),
    [
        ("status", replies.MemberStatus),
        ("status", replies.NonMemberStatus),
        ("status", replies.AlarmInfo),
        ("status", replies.InhibitorInfo),
        ("quorum", replies.Quorum),
        ("list-nodes", replies.NodeInfo),
        ("list-tokens", replies.TokenInfo),
        ("list-units", replies.UnitInfo),
        ("bounds", replies.UnitBounds),
        ("list-tickets", replies.SharedTicket),
        ("list-sites", replies.SiteInfo),
        ("list-locks", replies.LockClaim),
    ],
)
def test_every_field_of_a_reply_is_described(verb: str, reply: type) -> None:
    entry = dict(entries(source("synod-json.7")))[f"**{verb}**"]
    assert set(reply.__annotations__) <= set(re.findall(r"\*(\w+)\*", entry))


# The pages synod-unit(5), synod-mounts(7), synod-roles(7) and synod-findings(7)


def described_keys(name: str, title: str) -> dict[str, str]:
    """Key -> its description."""
    found: dict[str, str] = {}
    text = section(name, title)
    for match in re.finditer(r"^(\*\*\w+=\*\*.*)\n((?: {4}.*\n|\n)+)", text, re.M):
        found |= dict.fromkeys((word.removesuffix("=") for word in bold(match[1])), match[2])
    return found


def test_every_key_is_described_and_every_described_key_exists() -> None:
    assert sorted(described_keys("synod-unit.5", "KEYS")) == sorted(KEYS)


def test_the_keys_with_a_default_in_the_settings_are_listed() -> None:
    paragraph = source("synod-unit.5").partition("\nThe [Defaults] section")[2].partition("\n\n")[0]
    assert set(re.findall(r"(\w+)=", paragraph)) == {
        row.key for row in SETTINGS if row.section == "Defaults"
    }


def test_keys_that_are_not_carried_are_not_described_as_keys() -> None:
    assert not set(described_keys("synod-unit.5", "KEYS")) & set(SYSTEMD_KEYS)


def test_the_table_of_dependencies_is_that_of_the_record() -> None:
    lines = table(read(GOLDEN / "conformance/trixie.jsonl"))
    text = "\n".join(f"    {line}" for line in lines)
    assert text in section("synod-differences.7", "TABLE OF DEPENDENCIES")


def test_findings_agree() -> None:
    text = section("synod-findings.7", "FINDINGS")
    found = re.findall(r"^\*\*([a-z0-9-]+)\*\* \((\w+)\)\n {4}\S", text, re.M)
    assert found == [(code, severity.value) for code, (severity, _) in CODES.items()]


# The units that the examples annotate, reduced to the settings that the linter reads. The first five follow
# Debian's packages. With the two targets, a mount that the boot waits for is an ordering cycle.
INSTALLED = {
    "haproxy.service": "[Service]\nType=notify\nExecStart=/usr/sbin/haproxy\nKillMode=mixed\nRestart=always",
    "nginx.service": "[Service]\nType=forking\nExecStart=/usr/sbin/nginx\nKillMode=mixed\nTimeoutStopSec=5",
    "postgresql@.service": "[Service]\nType=forking\nExecStart=/usr/bin/pg_ctlcluster\nTimeoutStopSec=1h",
    "redis-server.service": "[Service]\nType=notify\nExecStart=/usr/bin/redis-server\nTimeoutStopSec=0",
    "prometheus-node-exporter.service": "[Service]\nExecStart=/usr/bin/prometheus-node-exporter",
    "db.service": "[Service]\nType=notify\nExecStart=/usr/sbin/db",
    "app.service": "[Service]\nExecStart=/usr/sbin/app\nTimeoutStopSec=5",
    "app.socket": "[Socket]\nListenStream=8080",
    "sysinit.target": "[Unit]\nAfter=local-fs.target",
    "local-fs.target": "[Unit]\nDefaultDependencies=no",
}


WITH_EXAMPLES = ("synod-unit.5", "synod-mounts.7", "synod-roles.7")


def examples() -> dict[str, dict[str, str]]:
    """Return the files (path -> text) of each literal block that shows some, by its page and its number."""
    found = {}
    for name in WITH_EXAMPLES:
        blocks = re.findall(r"::\n\n(( +)# /.*\n(?:\2.*\n|\n)+)", source(name))
        for number, (block, _) in enumerate(blocks, 1):
            found[f"{name}-{number}"] = dict(re.findall(r"^# /(.*)\n((?:.+\n)+)", dedent(block), re.M))
    return found


def test_no_example_is_overlooked() -> None:
    annotations = sum("[X-Synod]" in text for files in examples().values() for text in files.values())
    shown = [len(re.findall(r"^ +\[X-Synod\]$", source(name), re.M)) for name in WITH_EXAMPLES]
    assert all(shown)
    assert annotations == sum(shown)


@pytest.mark.parametrize("title", examples())
def test_verify_finds_nothing_in_an_example(title: str, tmp_path: Path) -> None:
    packaged = shutil.copytree(ROOT / "units", tmp_path / "usr/lib/systemd/system")
    for name, text in INSTALLED.items():
        (packaged / name).write_text(f"{text}\n")
    for name, text in examples()[title].items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert verify(tmp_path) == []


# The pages synod-events(7) and synod-event@.service(8)


def test_the_kinds_of_events_and_the_variables_of_hooks_agree() -> None:
    assert bold(" ".join(terms(section("synod-events.7", "KINDS")))) == list(EventKind)
    variables = re.findall(r"^\w+", environment(Event(kind="gap", text=""), "a"), re.M)
    described = bold(" ".join(terms(section("synod-event@.service.8", "ENVIRONMENT"))))
    assert sorted(described) == sorted(variables)


# The pages synod.conf(5) and synod-etcd(7)

SETTINGS_PAGES = {row.section: "synod.conf.5" for row in SETTINGS} | {"Etcd": "synod-etcd.7"}


@pytest.mark.parametrize("name", [name for name in SETTINGS_PAGES if name != DEFAULTS])
def test_every_setting_is_described_with_its_default(name: str) -> None:
    found = described_keys(SETTINGS_PAGES[name], f"[{name.upper()}] SECTION")
    rows = [row for row in SETTINGS if row.section == name]
    assert list(found) == [row.key for row in rows]
    for row in rows:
        text = " ".join(found[row.key].split())
        assert f"Added in version {row.version}." in text
        if row.default_text:
            assert f"Defaults to {row.default_text}" in text.replace("*", "")


def test_the_defaults_of_annotations_are_listed() -> None:
    listed = re.findall(r"^ {4}(\w+)=(.*)", section("synod.conf.5", "[DEFAULTS] SECTION"), re.M)
    assert listed == [(row.key, row.default_text) for row in SETTINGS if row.section == DEFAULTS]


def test_every_property_is_described_with_its_default() -> None:
    found = described_keys("synod.conf.5", "CLUSTER PROPERTIES")
    assert sorted(found) == sorted(PROPERTIES)
    for name, (default, *_) in PROPERTIES.items():
        assert f"Defaults to {default}" in " ".join(found[name].replace("*", "").split())


@pytest.mark.parametrize("page", dict.fromkeys(SETTINGS_PAGES.values()))
def test_every_section_of_the_settings_is_one_of_the_page(page: str) -> None:
    titles = re.findall(r"^\[(\w+)\] SECTION$", source(page), re.M)
    assert titles == [name.upper() for name, home in SETTINGS_PAGES.items() if home == page]


def test_no_example_passes_a_variable_as_a_token_on_a_command_line() -> None:
    pages = (ROOT / "man").glob("*.rst")
    assert [page.name for page in pages if re.search(r'--token[= ]"?\$', page.read_text())] == []
