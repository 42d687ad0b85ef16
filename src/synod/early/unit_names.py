# SPDX-License-Identifier: LGPL-2.1-or-later
"""The names of units, templates and drop-in directories. Source: systemd.unit(5)."""

UNIT_TYPES = (
    "service",
    "socket",
    "target",
    "mount",
    "automount",
    "swap",
    "timer",
    "path",
    "slice",
    "scope",
    "device",
)
UNIT_NAME_LENGTH_MAX = 255
NAME_CHARACTERS = "abcdefghijklmnopqrstuvwxyz-.@0123456789:_\\ABCDEFGHIJKLMNOPQRSTUVWXYZ"

OWN_UNITS = (
    "synod.service",
    "synod.target",
    "synod-mirror@",
    "synod-bound@",
    "synod-await@",
    "synod-gate@",
    "synod-hold@",
    "synod-pending@",
    "synod-outlast@",
    "synod-shutdown.",
    "synod-isolate.",
    "synod-watchdog.",
    "synod-skip-initrd.",
    "synod-pre.target",
    "synod-disks.",
    "synod-health@",
    "synod-monitor.",
    "synod-mount-users@",
    "synod-ocf-stop@",
    "synod-proof@",
    "synod-lock-holders.",
)
"""The name prefixes of Synod's own units. synod-address@ is not listed: it is placed like any other unit."""

_ALIASABLE = ("service", "socket", "target", "device", "timer", "path")
_HEX_DIGITS = "0123456789abcdefABCDEF"


class NameParts:
    """The parts of a unit name ``prefix@instance.suffix``. ``instance`` is None for a plain unit."""

    def __init__(self, prefix: str, instance: str | None, suffix: str) -> None:
        self.prefix = prefix
        self.instance = instance
        self.suffix = suffix


def fold_node(text: str) -> str:
    """Return a node's name in the form in which it is compared. Like host names, these ignore case."""
    return text.lower() if text.isascii() else text  # lower() makes an ASCII letter of the Kelvin sign


def is_unit_name(text: str) -> bool:
    """Return whether the text is a unit name that systemd would load."""
    stem, _, suffix = text.rpartition(".")
    return (
        suffix in UNIT_TYPES
        and stem != ""
        and len(text) <= UNIT_NAME_LENGTH_MAX
        and not stem.lstrip(NAME_CHARACTERS)
    )


def split_name(unit: str) -> NameParts:
    """Split a valid unit name into its parts. The instance of a template is the empty string."""
    stem, _, suffix = unit.rpartition(".")
    prefix, at, instance = stem.partition("@")
    return NameParts(prefix, instance if at else None, suffix)


def is_template(name: str) -> bool:
    """Return whether the name is like ``a@.service``."""
    return "@." in name and split_name(name).instance == ""


def template_of(name: str) -> str | None:
    """Return ``a@.service`` for ``a@i.service``, or None if the name is not an instance."""
    if "@" not in name:
        return None
    parts = split_name(name)
    return f"{parts.prefix}@.{parts.suffix}" if parts.instance else None


def instantiate(name: str, instance: str | None) -> str:
    """Return an instance of a template, and any other name as it is."""
    return name.replace("@", "@" + instance, 1) if instance and is_template(name) else name


def is_prefix_name(name: str) -> bool:
    """Return whether drop-ins under this name are for a prefix, as in ``a-.service.d/``."""
    prefix = split_name(name).prefix
    return prefix.endswith("-") and prefix != "-"  # -.slice and -.mount are the roots of their kind


def dropin_stems(name: str) -> list[str]:
    """Return the names whose ``.d`` directories apply to a unit, from the most specific one to the prefixes.

    ``a-b@i.service`` gives itself, ``a-b@.service``, ``a-.service``, ``a-@i.service`` and ``a-@.service``.
    """
    parts = split_name(name)
    prefixes = [parts.prefix]
    # A final dash marks a prefix, so cut at the dash before it.
    while (cut := prefixes[-1].rfind("-", 0, -1)) > 0:
        prefixes.append(parts.prefix[: cut + 1])
    plain = [f"{prefix}.{parts.suffix}" for prefix in prefixes[1:]]
    if not parts.instance:
        return [name, *plain]
    stems = [f"{prefix}@{one}.{parts.suffix}" for prefix in prefixes for one in (parts.instance, "")]
    return [*stems[:2], *plain, *stems[2:]]


def may_alias(name: str, target: str) -> bool:
    """Return whether systemd would accept ``name`` as an alias of ``target``."""
    if not is_unit_name(target):
        return False
    one, other = split_name(name), split_name(target)
    if one.suffix != other.suffix or one.suffix not in _ALIASABLE:
        return False
    if one.instance is None or other.instance is None:
        return one.instance is None and other.instance is None
    return one.instance == other.instance or (other.instance == "" and one.instance != "")


def unescape(text: str) -> str:
    r"""Undo systemd-escape(1): ``-`` is a slash, and ``\x2d`` is a byte.

    Raises ValueError if an escape sequence is invalid or the result is not UTF-8.
    """
    out, position = bytearray(), 0
    while position < len(text):
        character = text[position]
        if character == "\\":
            digits = text[position + 2 : position + 4]
            if text[position + 1 : position + 2] != "x" or len(digits) != 2 or digits.strip(_HEX_DIGITS):
                raise ValueError(f"'{text}' contains an invalid escape sequence")
            out.append(int(digits, 16))
            position += 4
        else:
            out += b"/" if character == "-" else character.encode()
            position += 1
    return out.decode()
