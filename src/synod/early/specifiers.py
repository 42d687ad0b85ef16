# SPDX-License-Identifier: LGPL-2.1-or-later
"""Expands the specifiers of systemd.unit(5) for the unit's name, the host name and the machine id.

Any other specifier is an error, because leaving it in place would silently name a different unit. The caller
checks that the result is a valid name.
"""

from synod.early.unit_names import split_name, unescape

NAME_SPECIFIERS = ("n", "N", "p", "P", "i", "I", "j")


class UnknownSpecifierError(ValueError):
    """A specifier that Synod does not expand. ``letter`` is empty for a ``%`` at the end of the text."""

    def __init__(self, letter: str) -> None:
        super().__init__(f"'%{letter}' is not a supported specifier; use %n %N %p %P %i %I %j %H %m %%")
        self.letter = letter


def expand_specifiers(
    text: str, unit: str, host_name: str, machine_id: str, kept: tuple[str, ...] = ()
) -> str:
    """Replace every specifier whose letter is not in ``kept``.

    Raises UnknownSpecifierError, or ValueError if a part of the unit's name cannot be unescaped.
    """
    out, position = [], 0
    while (sign := text.find("%", position)) >= 0:
        letter = text[sign + 1 : sign + 2]
        out.append(text[position:sign])
        out.append("%" + letter if letter in kept else _value(letter, unit, host_name, machine_id))
        position = sign + 2
    return "".join(out) + text[position:]


def _value(letter: str, unit: str, host_name: str, machine_id: str) -> str:
    name = split_name(unit)
    instance = name.instance or ""
    plain = {
        "%": "%",
        "n": unit,
        "N": unit.rpartition(".")[0],
        "p": name.prefix,
        "i": instance,
        "j": name.prefix.rpartition("-")[2],
        "H": host_name,
        "m": machine_id,
    }
    if letter in plain:
        return plain[letter]
    if letter == "P":
        return unescape(name.prefix)
    if letter == "I":
        return unescape(instance)
    raise UnknownSpecifierError(letter)
