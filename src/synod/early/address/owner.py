# SPDX-License-Identifier: LGPL-2.1-or-later
"""What Address= means for the unit that has the key, its *owner*, and for the unit of the address.

The address always follows its owner (ColocateWith=). It starts before an owner with a single instance, which
may bind to it. With several instances it starts after one of them, and leaves that as soon as it is down.
An owner with NodeCheck= stays up when its check fails, so its address tests the result instead.

The generator writes the settings of the address into its drop-in, where the agent reads them like any
annotation. config/addresses.py gives the same settings to the programs that read files before a reload.
"""

from _socket import AF_INET, AF_INET6, inet_ntop, inet_pton

from synod.early.address.settings import Address, why_not_a_host
from synod.early.gating import SECTION
from synod.early.specifiers import expand_specifiers
from synod.early.unit_names import is_prefix_name, is_template
from synod.early.unit_search import is_type_wide
from synod.early.unit_syntax import Assignment, IniFile, words

KEY = "Address"
PREFIX = "synod-address@"
FORMS = "Address=192.0.2.10/24, or with an interface Address=192.0.2.10/24@eth0"
INHERITED_KEYS = ("AllowOverlap", "Ticket", "LossPolicy", "Manage", "OnQuorumLoss", "OnStopFailure")
"""The keys that an address takes from its owner, because both must end under the same conditions."""
PLACING_KEYS = ("Prefer", "Stickiness", "Failback", "FailbackDelaySec")
"""The further keys that it takes from an owner with several instances, among which it has to choose."""
_INTERFACE_CHARACTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.+-@"
_INTERFACE_LENGTH_MAX = 15  # IFNAMSIZ of linux/if.h, without the final NUL


def parse_address(word: str) -> tuple[str, str]:
    """Return the unit and the interface, or "", for ADDRESS/PREFIXLEN[@INTERFACE]. Raises ValueError."""
    text, at, interface = word.partition("@")
    host, _, length = text.partition("/")
    family, bits = (AF_INET6, 128) if ":" in host else (AF_INET, 32)
    try:
        packed = inet_pton(family, host)
    except (OSError, ValueError):
        raise ValueError("not an IP address; write " + FORMS) from None
    if not (length.isascii() and length.isdecimal() and len(length) <= 3 and 1 <= int(length) <= bits):
        usual = f"{inet_ntop(family, packed)}/{24 if family == AF_INET else 64}"
        raise ValueError(f"add a prefix length from 1 to {bits}, as in Address={usual}")
    address = Address(family, packed, int(length))
    if reason := why_not_a_host(address, bits):
        raise ValueError(f"{reason}; write the address of a host, as in Address=192.0.2.10/24")
    if at and (not 0 < len(interface) <= _INTERFACE_LENGTH_MAX or interface.strip(_INTERFACE_CHARACTERS)):
        raise ValueError(f"not the name of an interface; write Address={address}@eth0")
    return f"{PREFIX}{address.host}-{address.prefix}.service", interface


def why_no_owner(unit: str, path: str) -> str:
    """Return why a file of a unit cannot have Address=, or an empty string."""
    directory, _, name = path.rpartition("/")
    stem = directory.rpartition("/")[2].removesuffix(".d") if name.endswith(".conf") else name
    if unit.startswith(PREFIX):
        return "an address cannot have another; write both in the unit that uses them"
    if is_template(stem) or is_prefix_name(stem) or is_type_wide(path):
        return "this file applies to several units; write the key in a drop-in of one of them"
    return ""


class Owner:
    """The valid addresses of a unit, and the settings that follow from them."""

    def __init__(self, unit: str, files: list[IniFile]) -> None:
        """``files`` are the unit's fragment and drop-ins, in the order in which they apply."""
        self.unit = unit
        self.addresses: dict[str, tuple[str, str, int]] = {}
        """The unit of each address -> its interface or "", and the file and line that name it."""
        self.is_single = True
        self._passed: list[Assignment] = []
        self._check = {"NodeCheck": "", "HealthCheck": ""}
        for file in files:
            for one in file.assignments:
                if one.section == SECTION and not is_type_wide(file.path):
                    self._assign(one, file.path)

    def _assign(self, one: Assignment, path: str) -> None:
        if one.key == "Instances":
            self.is_single = one.value.lstrip("0") in ("", "1")
        elif one.key in self._check:
            self._check[one.key] = one.value
        elif one.key in INHERITED_KEYS or one.key in PLACING_KEYS:
            self._passed.append(one)
        elif one.key == KEY and not one.value:
            self.addresses.clear()
        elif one.key == KEY and not why_no_owner(self.unit, path):
            try:
                parsed = [parse_address(word) for word in words(one.value)]
            except ValueError:
                return  # config/annotation.py reports it
            self.addresses.update((unit, (interface, path, one.line)) for unit, interface in parsed)

    @property
    def keys(self) -> tuple[str, ...]:
        """The lists of the owner's own annotation to which its addresses are added."""
        return ("Requires", "After") if self.is_single else ("Wants", "Before")

    def sections(self, address: str, host_name: str, machine_id: str) -> list[str]:
        """Return the lines of an address's drop-in. The last two arguments are for specifiers."""
        interface = self.addresses[address][0]
        lines = ["[Service]", "Environment=SYNOD_INTERFACE=" + interface] if interface else []
        lines += [f"[{SECTION}]", "ColocateWith=" + self.unit]
        # The owner's stickiness counts for both.
        lines += ["Stickiness=0"] if self.is_single else ["BindsTo=" + self.unit, "After=" + self.unit]
        if all(self._check.values()):
            lines.append(f"Where={self._check['NodeCheck']}=1")
        for one in self._passed:
            if one.key in INHERITED_KEYS or not self.is_single:
                try:
                    lines.append(
                        one.key + "=" + expand_specifiers(one.value, self.unit, host_name, machine_id)
                    )
                except ValueError:
                    continue  # the owner has an error, so neither unit starts
        return lines
