# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses the ``[X-Synod]`` sections of a unit's files into a UnitSpec and a list of findings.

The grammar is that of synod-unit(5). Keys are case-sensitive, and specifiers are expanded in lists. Each
assignment extends a list, and an empty assignment resets it. For a single value the last assignment wins.

Any error keeps the unit from starting, because a partial annotation could start it without its dependencies.
Most errors also leave it without a spec. This module does not check that the named units exist.
"""

import difflib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from synod.base.ids import UnitName, is_node_name, is_unit_name, node_name, prefix_length_hint
from synod.config.finding import Finding, Severity, finding
from synod.config.keys import (
    HOMES,
    KEYS,
    LIST_KEYS,
    NODE_KEYS,
    SCALAR_KEYS,
    SYSTEMD_KEYS,
    TERM_KEYS,
    UNIT_KEYS,
    parse_value,
)
from synod.config.secrets import HIDDEN, has_password
from synod.config.specifiers import Host, expand
from synod.config.terms import parse_share, split_share, ticket_problem
from synod.early.address.owner import Owner, parse_address, why_no_owner
from synod.early.gating import (
    NAME_LENGTH_MAX,
    PULLING,
    SECTION,
    SHARE_KEYS,
    UNSTARTABLE,
    annotation_line,
    flaws,
    header_line,
    is_own_unit,
)
from synod.early.unit_names import split_name
from synod.early.unit_syntax import COMMENTS, Assignment, IniFile, boolean_setting, continuations, words
from synod.model.attributes import Condition, Preference
from synod.model.commands import COMMAND_BYTES_MAX
from synod.model.placement import Affinity, Share, Spread, Use
from synod.model.spec import NAMES_MAX, NEGATION, UnitSpec, keys_of
from synod.model.spec_keys import Trait

Term = Condition | Preference | Use | Spread | Affinity

SPEC_BYTES_MAX: Final = COMMAND_BYTES_MAX // 2
"""The limit on the lists of an annotation, which must fit into one entry of the log."""
_NOT_FOR_FLOATING: Final = tuple(keys_of(Trait.OF_LOG).values())
"""The fields that a floating unit does not take from [Defaults], because they could keep it down."""
_ITEM_BYTES: Final = 32
"""More than the encoding adds to the text of a list item."""

_SHOWN_MAX: Final = 80


@dataclass(frozen=True, slots=True, kw_only=True)
class Mention:
    """A value in an annotation, after the expansion of specifiers, and the line that sets it."""

    key: str
    value: str
    file: str
    line: int
    share: Share | None = None
    """Which instances of the named unit are meant, and how many; None for any single instance."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Annotation:
    """The combined result of a unit's [X-Synod] sections.

    ``spec`` is None if a finding is an error, unless that is only about a line outside the annotation or an
    unknown key: the agent then still supervises a running instance. ``mentions`` omits values that a later
    empty assignment reset.
    """

    unit: UnitName
    spec: UnitSpec | None
    mentions: tuple[Mention, ...]
    findings: tuple[Finding, ...]
    file: str
    line: int
    """With ``file``, the position of the first [X-Synod] header."""

    @property
    def health_check(self) -> str:
        """The command line of HealthCheck=. The spec goes into the log, and so lacks one with a password."""
        return "".join(mention.value for mention in self.of("HealthCheck"))

    def of(self, key: str) -> Iterator[Mention]:
        """Yield the mentions of one key, in order."""
        return (mention for mention in self.mentions if mention.key == key)


def parse_annotation(unit: UnitName, files: Sequence[IniFile], host: Host) -> Annotation | None:
    """Parse a unit's annotation from its fragment and drop-ins, given in the order that systemd uses.

    Returns None if no file has an [X-Synod] section or is meant to, not counting type-wide drop-ins. Errors
    in the files are returned as findings, and never raised.
    """
    reader = _Reader(unit=unit, host=host)
    try:
        for file in files:
            reader.read(file)
        reader.add_addresses(files)
        return reader.result(implicit_after=_has_implicit_after(unit, files))
    except Exception as error:  # noqa: BLE001 (docs/safety.md, 4.12)
        path, line = reader.origin or (files[0].path, 0)
        findings = (*reader.findings, defect(error, unit=unit, file=path, line=line))
        return Annotation(unit=unit, spec=None, mentions=(), findings=findings, file=path, line=line)


def defect(error: Exception, *, unit: str, file: str = "", line: int = 0) -> Finding:
    """Return the finding for an unexpected error, so that the other units are not affected."""
    message = f"internal error: {error!r:.200}"
    return finding("internal", message, file=file, line=line, unit=unit, hint="please report this as a bug")


@dataclass(slots=True, kw_only=True)
class _Reader:
    unit: UnitName
    host: Host
    lists: dict[str, dict[str, Mention]] = field(default_factory=dict)
    terms: dict[str, dict[str, Term]] = field(default_factory=dict)
    values: dict[str, int | str | None] = field(default_factory=dict)
    scalars: dict[str, Mention] = field(default_factory=dict)
    findings: list[Finding] = field(default_factory=list)
    ignored: list[Finding] = field(default_factory=list)
    """The errors that leave the rest of the annotation usable."""
    origin: tuple[str, int] | None = None
    has_header: bool = False

    def read(self, file: IniFile) -> None:
        line = annotation_line(file)
        if not line:
            return
        if self.origin is None:
            self.origin = (file.path, line)
            self.inherit(file.path, line)
        for flaw in flaws(file):
            self.ignore(flaw.code, file.path, flaw.line, flaw.message, flaw.hint)
        if header_line(file):
            self.read_sections(file)

    def read_sections(self, file: IniFile) -> None:
        self.has_header = True
        for problem in file.problems:
            if problem.is_fatal or problem.section == SECTION:
                self.complain("syntax", file.path, problem.line, problem.summary)
        for one, text in continuations(file):
            if one.section == SECTION and (key := text.partition("=")[0].rstrip()) in KEYS:
                message = f"a backslash joins the line of {key}= to this one"
                self.ignore("syntax", file.path, one.line, message, "remove the backslash")
        for assignment in file.assignments:
            if assignment.section == SECTION:
                self.assign(assignment, file.path)

    def inherit(self, file: str, line: int) -> None:
        """Start with the Where= conditions from [Defaults], which apply to all units."""
        for condition in self.host.defaults.get("where", ()):
            name = str(condition)
            self.terms.setdefault("Where", {})[name] = condition
            mention = Mention(key="Where", value=name, file=file, line=line)
            self.lists.setdefault("Where", {})[name] = mention

    def complain(self, code: str, file: str, line: int, message: str, *, hint: str = "") -> None:
        self.findings.append(finding(code, message, file=file, line=line, unit=self.unit, hint=hint))

    def ignore(self, code: str, file: str, line: int, message: str, hint: str) -> None:
        self.ignored.append(finding(code, message, file=file, line=line, unit=self.unit, hint=hint))

    def assign(self, assignment: Assignment, file: str) -> None:
        key = assignment.key
        if key in LIST_KEYS:
            self.extend(assignment, file)
        elif key in TERM_KEYS:
            self.extend_terms(assignment, file)
        elif key in SCALAR_KEYS:
            self.scalar(assignment, file)
        elif key == "Address":
            self.check_addresses(assignment, file)
        elif key in SYSTEMD_KEYS:
            self.complain(
                "unsupported-key",
                file,
                assignment.line,
                f"{key}= is not supported across nodes",
                hint="write it in [Unit]",
            )
        elif not key.startswith("X-"):
            message = f"'{key[:_SHOWN_MAX]}=' is not a key of [X-Synod]"
            self.ignore("unknown-key", file, assignment.line, message, _suggest(key))

    def extend(self, assignment: Assignment, file: str) -> None:
        key = assignment.key
        names = self.lists.setdefault(key, {})
        if not assignment.value:
            names.clear()
        check = _node_problem if key in NODE_KEYS else self.unit_problem
        check = ticket_problem if key == "Ticket" else check
        for word in words(assignment.value):
            if word[0] in COMMENTS:
                self.complain_of_value(file, assignment, word, "")
                break
            try:
                name = expand(word, self.unit, self.host)
                name = node_name(name) if key in NODE_KEYS else name
                selector, name, count = split_share(name) if key in SHARE_KEYS else ("", name, "")
                name = self.host.resolve(name) if key in UNIT_KEYS and not check(name) else name
                problem = check(name)
                share = parse_share(selector, UnitName(name), count) if not problem else None
            except ValueError as error:
                name, problem = word, str(error)
            if problem:
                self.complain_of_value(file, assignment, word, problem)
                continue
            mention = Mention(key=key, value=name, file=file, line=assignment.line, share=share)
            if self.is_of_others(mention):
                names.setdefault(name, mention)
        if len(names) > NAMES_MAX:
            self.complain("bad-value", file, assignment.line, f"{key}= lists more than {NAMES_MAX} names")
            names.clear()

    def check_addresses(self, assignment: Assignment, file: str) -> None:
        """Report the first mistake in a line of Address=."""
        self.lists.setdefault("Address", {})
        for word in words(assignment.value):
            try:
                parse_address(word)
                problem = why_no_owner(self.unit, file)
            except ValueError as error:
                problem = str(error)
            if problem:
                self.complain_of_value(file, assignment, word, problem)
                break

    def add_addresses(self, files: Sequence[IniFile]) -> None:
        """Add the dependencies for which Address= stands. Its mentions have the units as values."""
        if "Address" not in self.lists:
            return
        owner = Owner(self.unit, list(files))
        for name, (_, file, line) in owner.addresses.items():
            for key in ("Address", *owner.keys):
                mention = Mention(key=key, value=name, file=file, line=line)
                self.lists.setdefault(key, {}).setdefault(name, mention)
        if owner.addresses and self.values.get("instances", 1) is None:
            self.values.pop("is_floating", None)  # the key is for the addresses
        for key in owner.keys if owner.addresses else ():
            if len(self.lists[key]) > NAMES_MAX:
                text = f"with Address=, {key}= has more than {NAMES_MAX} names"
                self.complain("too-large", *(self.origin or ("", 0)), text)

    def is_of_others(self, mention: Mention) -> bool:
        """Report a mention of this unit or of a Synod unit. Return False if the unit names itself."""
        if mention.key not in UNIT_KEYS:
            return True
        said, line = f"{mention.key}={mention.value}", mention.line
        if mention.value == self.unit:
            self.complain("self-dependency", mention.file, line, f"{said} is the unit itself")
        elif is_own_unit(mention.value):
            self.complain("own-unit", mention.file, line, f"{said} names one of Synod's own units")
        return mention.value != self.unit

    def extend_terms(self, assignment: Assignment, file: str) -> None:
        """Add the terms of an assignment. A later term replaces an earlier term with the same subject."""
        key = assignment.key
        terms, names = self.terms.setdefault(key, {}), self.lists.setdefault(key, {})
        if not assignment.value:
            terms.clear()
            names.clear()
        for word in words(assignment.value):
            try:
                term: Term = parse_value(key, expand(word, self.unit, self.host))
                problem = self.unit_problem(term.unit) if isinstance(term, Affinity) else ""
            except ValueError as error:
                problem = str(error)
            if problem:
                self.complain_of_value(file, assignment, word, problem)
                break  # the following words are usually the rest of the bad term
            if isinstance(term, Affinity):
                term = replace(term, unit=UnitName(self.host.resolve(term.unit)))
            name = _about(term)
            text = name if isinstance(term, Affinity) else str(term)
            mention = Mention(key=key, value=text, file=file, line=assignment.line)
            if self.is_of_others(mention):
                terms[name], names[name] = term, mention
        if len(terms) > NAMES_MAX:
            self.complain("bad-value", file, assignment.line, f"{key}= lists more than {NAMES_MAX} terms")
            terms.clear()

    def scalar(self, assignment: Assignment, file: str) -> None:
        key, value = assignment.key, assignment.value
        name = SCALAR_KEYS[key]
        self.scalars[key] = Mention(key=key, value=value, file=file, line=assignment.line)
        self.values.pop(name, None)
        if key == "LossPolicy":
            self.values["fences_without_ticket"] = value == "fence"
        if value:
            try:
                self.values[name] = parse_value(key, value)
            except ValueError as error:
                self.complain_of_value(file, assignment, value, str(error))

    def complain_of_value(self, file: str, assignment: Assignment, word: str, problem: str) -> None:
        if any(part[0] in COMMENTS for part in words(word)):
            problem = "a comment must be on a line of its own"
        elif "," in word and assignment.key not in SCALAR_KEYS:
            problem = "separate list items with spaces, not commas"
        shown = "" if assignment.key == "HealthCheck" else word[:_SHOWN_MAX]  # all users see an error
        text = f"{assignment.key}={shown}: {problem}"
        self.complain("bad-value", file, assignment.line, text)

    def unit_problem(self, name: str) -> str:
        """Return why the name is not a usable unit name, or an empty string."""
        if not is_unit_name(name):
            return _unit_name_problem(name)
        if split_name(name).instance == "":
            return f"'{name}' is a template; name one of its instances"
        if len(name) > NAME_LENGTH_MAX:
            return f"the name has {len(name)} characters, more than {NAME_LENGTH_MAX}"
        return ""

    def result(self, *, implicit_after: bool) -> Annotation | None:
        if self.origin is None:
            return None
        file, line = self.origin
        if is_own_unit(self.unit):
            self.complain("own-unit", file, line, "Synod's own units cannot be annotated")
        if split_name(self.unit).suffix in UNSTARTABLE:
            self.complain("unit-type", file, line, "units of this type cannot be started or placed")
        if len(self.unit) > NAME_LENGTH_MAX:
            message = f"the name has {len(self.unit)} characters, more than {NAME_LENGTH_MAX}"
            self.complain("name-too-long", file, line, message)
        if self.values.get("is_floating") and self.values.get("instances", 1) != 1:
            overlap, instances = self.scalars["AllowOverlap"], self.scalars["Instances"].value
            text = f"AllowOverlap=yes needs Instances=1, not Instances={instances}"
            self.complain("overlap", overlap.file, overlap.line, text, hint="remove either")
        if self.values.get("node_check"):
            self.check_node_check()
        mentions = [mention for names in self.lists.values() for mention in names.values()]
        if implicit_after:
            mentions += self.implicit_after()
        self.check_size(mentions, file, line)
        shares = self.shares(mentions)
        is_broken = not self.has_header or any(found.severity is Severity.ERROR for found in self.findings)
        spec = None if is_broken else self.spec(mentions, shares)
        return Annotation(
            unit=self.unit,
            spec=spec,
            mentions=(*mentions, *self.scalars.values()),
            findings=(*self.ignored, *self.findings),
            file=file,
            line=line,
        )

    def check_node_check(self) -> None:
        """Report a check that is not per-node, or that could not run before it has passed."""
        own = self.scalars["NodeCheck"]
        if self.values.get("instances", 1) is not None and self.values.get("health_check"):
            text = f"NodeCheck={own.value} needs Instances=all, because the check runs on every candidate"
            self.complain("bad-value", own.file, own.line, text, hint="give the check a unit of its own")
        terms, mentions = self.terms.get("Where", {}), self.lists.get("Where", {})
        for name, mention in list(mentions.items()):
            term = terms[name]
            if (mention.file, mention.line) == self.origin:  # from [Defaults], where it may test this check
                del terms[name], mentions[name]
            elif isinstance(term, Condition) and term.attribute == own.value:
                text = f"Where={name} would keep NodeCheck={own.value} from running"
                self.complain("bad-value", mention.file, mention.line, text, hint="remove the condition")

    def check_size(self, mentions: Sequence[Mention], file: str, line: int) -> None:
        """Report an annotation that exceeds a limit although each of its lines is valid."""
        count = sum(mention.key == "After" for mention in mentions)
        if count > NAMES_MAX:
            text = f"with the units that it pulls in, After= has {count} names, more than {NAMES_MAX}"
            self.complain("too-large", file, line, text)
        if sum(len(mention.value) + _ITEM_BYTES for mention in mentions) > SPEC_BYTES_MAX:
            self.complain("too-large", file, line, f"the lists take more than {SPEC_BYTES_MAX >> 10} KiB")

    def shares(self, mentions: Sequence[Mention]) -> tuple[Share, ...]:
        """Return the instance selections, such as ``db.service+2``; report keys that disagree on a unit."""
        found: dict[str, Share] = {}
        for mention in mentions:
            if mention.share is not None and found.setdefault(mention.value, mention.share) != mention.share:
                text = f"{mention.key}={mention.share} contradicts {found[mention.value]} in another line"
                self.complain("contradiction", mention.file, mention.line, text)
        return tuple(found.values())

    def spec(self, mentions: Sequence[Mention], shares: tuple[Share, ...]) -> UnitSpec:
        """Build the UnitSpec. The parsers have already rejected every value that UnitSpec refuses."""
        fields: dict[str, Any] = {**self.host.defaults, "shares": shares}
        if self.values.get("is_floating"):
            fields = {name: value for name, value in fields.items() if name not in _NOT_FOR_FLOATING}
        for key, name in LIST_KEYS.items():
            fields[name] = tuple(mention.value for mention in mentions if mention.key == key)
        for key, name in TERM_KEYS.items():
            fields[name] = tuple(self.terms.get(key, {}).values())
        tickets = fields["tickets"]
        fields["tickets"] = tuple(word for word in tickets if not word.startswith(NEGATION))
        fields["absent_tickets"] = tuple(word[1:] for word in tickets if word.startswith(NEGATION))
        if has_password(str(self.values.get("health_check", ""))):
            self.values["health_check"] = HIDDEN
        fields |= self.values
        if fields.get("is_floating"):
            fields["instances"] = None
        return UnitSpec(unit=self.unit, **fields)

    def implicit_after(self) -> list[Mention]:
        """Order a target after the units that it pulls in, as systemd does, unless an order is given."""
        ordered = {**self.lists.get("Before", {}), **self.lists.get("After", {})}
        pulled = [m for key in PULLING for m in self.lists.get(key, {}).values()]
        implied = {m.value: Mention(key="After", value=m.value, file=m.file, line=m.line) for m in pulled}
        return [mention for name, mention in implied.items() if name not in ordered]


def _has_implicit_after(unit: UnitName, files: Sequence[IniFile]) -> bool:
    """Return whether systemd would give the unit the default ordering of a target."""
    if not unit.endswith(".target"):
        return False
    assignments = [one for file in files for one in file.assignments]
    return boolean_setting(assignments, "Unit", "DefaultDependencies", default=True)


def _about(term: Term) -> str:
    """Return the subject of a term. A key keeps a single term for each subject."""
    if isinstance(term, Use | Spread):
        return term.attribute
    if isinstance(term, Affinity):
        return term.unit
    return term.term if isinstance(term, Preference) else str(term)


def _node_problem(name: str) -> str:
    return (
        ""
        if is_node_name(name)
        else f"'{name[:_SHOWN_MAX]}' is not a node name (a host name without its domain)"
    )


def _unit_name_problem(name: str) -> str:
    shown = name[:_SHOWN_MAX]
    if is_unit_name(f"{name}.service"):
        return f"'{shown}' is not a unit name; did you mean '{shown}.service'?"
    return f"'{shown}' is not a unit name{prefix_length_hint(name)}"


def _suggest(key: str) -> str:
    for section, keys in HOMES:
        if key in keys or (section == "Service" and key.startswith("Exec")):
            return f"write it in [{section}]"
    folded = {known.casefold(): known for known in KEYS}
    close = difflib.get_close_matches(key[:_SHOWN_MAX].casefold(), folded, n=1, cutoff=0.6)
    return f"did you mean {folded[close[0]]}=?" if close else "see synod-unit(5) for the valid keys"
