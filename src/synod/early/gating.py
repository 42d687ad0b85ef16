# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which units get a gate: the facts about [X-Synod] on which the generator and the agent must agree."""

from synod.early.unit_names import OWN_UNITS, UNIT_NAME_LENGTH_MAX
from synod.early.unit_search import is_type_wide
from synod.early.unit_syntax import COMMENTS, FILE_BYTES_MAX, IniFile, physical_lines

SECTION = "X-Synod"
HEADER = f"[{SECTION}]"

OWN_KEYS = (
    "Address",
    "ColocateWith",
    "SeparateFrom",
    "Nodes",
    "AvoidNodes",
    "Where",
    "Prefer",
    "Instances",
    "Stickiness",
    "FailureLimit",
    "FailureExpireSec",
    "RogueCopy",
    "DependencyTimeoutSec",
    "RequiresAny",
    "AfterAny",
    "StopAfter",
    "Serialize",
    "Uses",
    "Spread",
    "PreferWith",
    "PreferApart",
    "Manage",
    "Failback",
    "FailbackDelaySec",
    "Ticket",
    "LossPolicy",
    "Influence",
    "OnUnitFailure",
    "OnStopFailure",
    "OnNodeShutdown",
    "MoveMode",
    "OnQuorumLoss",
    "AllowOverlap",
    "HealthCheck",
    "HealthCheckIntervalSec",
    "HealthCheckTimeoutSec",
    "HealthCheckThreshold",
    "HealthCheckRise",
    "NodeCheck",
    "KillMountUsers",
    "FailureRetry",
    "StayWithData",
    "RepeatJob",
)
"""The keys that show that a file is meant for Synod, because no unit of systemd has them.

The exception is Where= of a mount, whose value is a path.
"""

NAME_LENGTH_MAX = UNIT_NAME_LENGTH_MAX - len("synod-pending@.target")
"""The longest unit name that still fits into the names of its helper units, such as its gate and mirror."""

UNSTARTABLE = ("scope", "device")

SHARE_KEYS = ("After", "Requires", "Requisite", "BindsTo", "Wants", "RequiresAny", "AfterAny")
"""The keys that can select some of a unit's instances, as in ``zone=a/db.service+2``."""

PULLING = ("Requires", "BindsTo", "Wants", "Upholds")
"""The keys whose units are started together with the unit. A target is ordered after those units."""

TRIGGERS = {"socket": ("Socket", "Service"), "path": ("Path", "Unit"), "timer": ("Timer", "Unit")}
"""Type -> (section, key) that names the activated unit. The default is the service of the same name."""

STORAGE_TYPES = ("mount", "automount", "swap")
STORAGE_TARGETS = ("local-fs.target", "remote-fs.target", "swap.target")
"""The generator detaches gated units of the storage types from these targets."""

_LETTERS = b"abcdefghijklmnopqrstuvwxyz"
_SEPARATORS = b"=[]\r\n"
_FOLD = bytes.maketrans(_LETTERS.upper() + _SEPARATORS, _LETTERS + b" " * len(_SEPARATORS))
_NOISE = bytes(range(256)).translate(None, _LETTERS + _LETTERS.upper() + _SEPARATORS)
_LOOKALIKES = frozenset(
    prefix + stem[:place] + _LETTERS[letter : letter + 1] + stem[place:]
    for stem in (b"synod", b"ynod", b"snod", b"syod", b"synd", b"syno")
    for place in range(len(stem) + 1)
    for letter in range(len(_LETTERS) + 1)
    for prefix in (b"x", b"")
)
"""The _skeleton() of the section's name, with a letter added, omitted, replaced or moved."""
_CLUES = _LOOKALIKES | {key.lower().encode() for key in OWN_KEYS}
_TYPO_HINT = f"did you mean {HEADER}?"


class Flaw:
    """A line that is meant to annotate a unit, but is not read as that. The texts quote no value."""

    def __init__(self, line: int, code: str, message: str, hint: str = "") -> None:
        """``code`` is that of a finding."""
        self.line, self.code, self.message, self.hint = line, code, message, hint


def is_own_unit(name: str) -> bool:
    """Return whether the unit is part of Synod. Such a unit cannot be gated: it would wait for itself."""
    return name.startswith(OWN_UNITS)


def annotation_line(file: IniFile) -> int:
    """Return the line at which a file annotates its unit or is meant to, or 0 if there is none.

    A drop-in for a whole type annotates nothing, because it would gate the agent itself.
    """
    line = header_line(file) or next((flaw.line for flaw in flaws(file)), 0)
    return line if line and not is_type_wide(file.path) else 0


def header_line(file: IniFile) -> int:
    """Return the line of the first [X-Synod] that the parser has read, or 0."""
    return next((header.line for header in file.headers if header.name == SECTION), 0)


def has_clue(data: bytes) -> bool:
    """Return whether a file may have flaws(). This is fast enough for every unit file at every boot."""
    if len(data) > FILE_BYTES_MAX:
        return data.find(HEADER.encode()) >= 0
    return not _CLUES.isdisjoint(_skeleton(data))


def flaws(file: IniFile) -> list[Flaw]:
    """List the signs of an annotation that the parser has missed (docs/safety.md, 4.12).

    These are a line that looks like the header, and one of OWN_KEYS in the wrong place. A mention in a
    comment or a value is none, and neither is anything in the X- section of another program.
    """
    data = file.data
    if not has_clue(data):
        return []
    if len(data) > FILE_BYTES_MAX:
        return [Flaw(1, "syntax", file.problems[-1].message)]
    found, has_header = _scan(data)
    if header_line(file):
        return found
    if b"\0" in data and any(_scan(data.replace(b"\0", b"").lstrip(b"\xfe\xff"))):
        return [Flaw(1, "syntax", "the file has NUL bytes, as in UTF-16", "save it as UTF-8")]
    if has_header and not found:  # the parser has ended before it
        return [Flaw(file.problems[-1].line, "syntax", file.problems[-1].summary)]
    return found


def _scan(data: bytes) -> tuple[list[Flaw], bool]:
    """Return the flaws in all lines, even after a fatal problem, and whether a line is a correct header."""
    found, has_header, section = [], False, ""
    for line, part, is_joined in physical_lines(data):
        # Pasted text brings invisible characters and the marks of a quotation.
        text = part.decode("ascii", "ignore").lstrip(" \t>").rstrip()
        key, _, value = map(str.strip, text.partition("="))
        if part.strip(b" \t") == HEADER.encode() and not is_joined:
            has_header, section = True, SECTION
        elif flaw := _header_flaw(line, text, is_joined=bool(is_joined)):
            found.append(flaw)
            section = SECTION
        elif is_joined is not False:
            continue
        elif text.startswith("["):
            section = text.strip("[]")
        elif _is_misplaced(section, key, value):
            place = f"[{section[:80]}] {key}=" if section else f"{key}= outside of any section"
            found.append(Flaw(line, "misplaced-key", f"{place} is ignored", f"write it in {HEADER}"))
    return found, has_header


def _header_flaw(line: int, text: str, *, is_joined: bool) -> Flaw | None:
    before = text.removesuffix(HEADER)
    if before != text and (before[-1:].isalnum() or before.endswith((".", "/", ")", "}", "'", '"'))):
        # The header was appended to a file that lacked its final newline.
        return Flaw(line, "section-typo", f"{HEADER} is a part of this line", "give it a line of its own")
    if is_joined:
        message = "a backslash joins this header to the line before"
        return Flaw(line, "section-typo", message, "remove the backslash") if text == HEADER else None
    head, equals, _ = text.partition("=")
    is_like_header = "[" in head or "]" in head or (not equals and head.startswith(("X", "x")))
    if not is_like_header or text[0] in COMMENTS or _LOOKALIKES.isdisjoint(_skeleton(head.encode())):
        return None
    if HEADER in head:
        message = f"this line has other characters than {HEADER}, which may be invisible"
        return Flaw(line, "section-typo", message, "type the line again")
    return Flaw(line, "section-typo", "this is not the header of an annotation", _TYPO_HINT)


def _is_misplaced(section: str, key: str, value: str) -> bool:
    is_foreign = section.startswith("X-") and "synod" not in section.lower()
    is_path = key == "Where" and (value.startswith("/") or set(value).isdisjoint("=<>"))
    return key in OWN_KEYS and section != SECTION and not is_foreign and not is_path


def _skeleton(data: bytes) -> list[bytes]:
    """Reduce each header, key and value to its ASCII letters in lower case, whatever the encoding."""
    return data.translate(_FOLD, _NOISE).split()
