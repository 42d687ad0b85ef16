# SPDX-License-Identifier: LGPL-2.1-or-later
"""Turns the settings of a single unit into the lines of its drop-in."""

from synod.early.address.owner import Owner
from synod.early.gating import (
    NAME_LENGTH_MAX,
    PULLING,
    SECTION,
    SHARE_KEYS,
    UNSTARTABLE,
    annotation_line,
    is_own_unit,
)
from synod.early.generator.teardown import proof_lines, teardown_lines
from synod.early.generator.tree import STORAGE_SUFFIXES, Tree
from synod.early.paths import ENVIRONMENTS, GRANTS, LEASE
from synod.early.specifiers import NAME_SPECIFIERS, UnknownSpecifierError, expand_specifiers
from synod.early.unit_names import (
    NAME_CHARACTERS,
    fold_node,
    instantiate,
    is_prefix_name,
    is_template,
    is_unit_name,
    unescape,
)
from synod.early.unit_search import is_type_wide
from synod.early.unit_syntax import Assignment, IniFile, boolean_setting, words

Lines = dict[str, list[str]]
"""Unit, template or prefix -> the lines of one section of its drop-in."""

NEEDS_GRANT = f"ConditionPathExists=/{GRANTS}/"
NEEDS_LEASE = f"ConditionPathExists=/{LEASE}"
# The boot waits for units of these types, while the agent waits for the boot.
EARLY_SUFFIXES = (".socket", ".path")
# systemd.mount(5), "Default Dependencies": the types that need the network without the option _netdev.
NETWORK_TYPES = frozenset(
    (
        "afs",
        "ceph",
        "cifs",
        "davfs",
        "gfs",
        "gfs2",
        "glusterfs",
        "lustre",
        "ncp",
        "ncpfs",
        "nfs",
        "nfs4",
        "ocfs2",
        "orangefs",
        "pvfs2",
        "smb3",
        "smbfs",
        "sshfs",
    )
)
# The keys that a trigger inherits from a per-node unit, so that it runs on the same nodes as that unit.
PLACE_KEYS = ("Instances", "Nodes", "AvoidNodes", "Where")
# The lists of [X-Synod] that change a drop-in.
LISTS = (
    "After",
    "Before",
    "Requires",
    "Wants",
    "BindsTo",
    "Upholds",
    "RequiresAny",
    "StopAfter",
    "PropagatesReloadTo",
    "ReloadPropagatedFrom",
)


class Namer:
    """Expands specifiers for a unit. Those of the instance are normalized and left to systemd."""

    def __init__(self, unit: str, tree: Tree) -> None:
        self.unit, self._tree = unit, tree
        self.is_prefix = unit not in tree.fragments and is_prefix_name(unit)
        # A prefix or a template stands for units whose full name is not known here.
        self.name = "%n" if self.is_prefix else instantiate(unit, "%i")

    def expand(self, text: str) -> str:
        """Replace the specifiers whose values are known. Raises ValueError."""
        kept = NAME_SPECIFIERS if self.is_prefix else ("I",) if self.name != self.unit else ()
        try:
            return expand_specifiers(text, self.name, self._tree.host_name, self._tree.machine_id, kept)
        except UnknownSpecifierError as error:
            raise ValueError("unknown specifier %" + error.letter) from None

    def check(self, name: str) -> None:
        """Raise ValueError if the name is not usable as a dependency once systemd has expanded it."""
        sample = name
        if self.is_prefix or "%i" in self.name:
            for letter in NAME_SPECIFIERS:
                sample = sample.replace("%" + letter, "a.service" if letter == "n" else "a")
        if name == self.name:
            raise ValueError("a unit cannot depend on itself")
        if not is_unit_name(sample):
            raise ValueError("not a unit name")
        if is_template(sample):
            raise ValueError("a template, not a unit")
        if len(sample) > NAME_LENGTH_MAX:
            raise ValueError("the name is too long")
        if is_own_unit(sample):
            raise ValueError("one of Synod's own units")


class Annotation:
    """The settings of a unit, in [X-Synod] and elsewhere, that its drop-in depends on."""

    def __init__(self, unit: str, tree: Tree, *, is_read: bool = True, more: IniFile | None = None) -> None:
        """``more`` is read after the unit's files."""
        self.namer = Namer(unit, tree)
        self.lists: dict[str, dict[str, bool]] = {key: {} for key in LISTS}
        self.is_present, self.is_exclusive = False, True
        self.has_address = self.is_floating = False
        """AllowOverlap=yes. The unit keeps ``is_exclusive``, so its parts and triggers follow its gate."""
        self.places: list[str] = []
        self.nodes: list[str] = []
        self.sockets: list[str] = []
        self.stops_with: list[str] = []
        self.pulls_in: list[str] = []
        self.storage: dict[str, str] = {}
        self.roots: dict[str, str] = {}
        self.is_visible = bool(tree.fragment(unit))
        # A file that cannot be seen, because another generator writes it, may have Restart=.
        self.comes_back = not (self.is_visible or self.namer.is_prefix)
        assignments: list[Assignment] = []
        files = [*map(tree.parse, tree.paths(unit) if is_read else ()), *filter(None, [more])]
        for file in files:
            self.read(file, tree)
            self.read_systemd_settings(file)
            assignments += file.assignments
        self.owner = Owner(unit, files) if self.has_address else None
        """What follows from Address=."""
        if self.owner:
            for key in self.owner.keys:
                self.lists[key].update(dict.fromkeys(self.owner.addresses, True))
        self.is_floating &= self.is_exclusive  # on a per-node unit, the key is for its addresses
        self.assignments = assignments if self.is_visible else []
        """The settings of all files; none if the fragment cannot be seen."""
        self.has_defaults = boolean_setting(assignments, "Unit", "DefaultDependencies", default=True)
        self.needs_dlm = self.storage.get("Type") == "gfs2" and bool(tree.fragment("synod-dlm.service"))
        self.accepts = boolean_setting(assignments, "Socket", "Accept", default=False)
        if unit.endswith(".target") and self.has_defaults:
            self.order_after_pulled_in()

    def read_systemd_settings(self, file: IniFile) -> None:
        """Apply the sections of a file that systemd reads."""
        for one in file.assignments:
            section, key, value = one.section, one.key, one.value
            if section == "Service" and key == "Sockets":
                self.sockets += words(value)
            elif section == "Service" and key == "Restart" and value:  # systemd ignores an empty value
                self.comes_back = value != "no"
            elif section == "Service" and key in ("RootDirectory", "RootImage"):
                self.roots[key] = value
            elif section == "Unit" and key in ("PartOf", "BindsTo") and not is_type_wide(file.path):
                self.stops_with += words(value)  # a whole type can no more be a part than be annotated
            elif section == "Unit" and key in ("Requires", "Wants"):
                self.pulls_in += words(value)
            elif section in ("Mount", "Swap"):
                self.storage[key] = value

    def read(self, file: IniFile, tree: Tree) -> None:
        """Apply the [X-Synod] sections of a file, and report their errors to the tree."""
        if not annotation_line(file):
            return
        self.is_present = True
        if file.is_broken:
            fatal = file.problems[-1]
            tree.problem(file.path, fatal.line, self.namer.unit, fatal.summary + "; the unit will not start")
        for one in file.assignments:
            if one.section != SECTION:
                continue
            key, value = one.key, one.value
            self.has_address |= key == "Address"
            if key in PLACE_KEYS:
                self.places.append(key + "=" + value)
            if key == "Instances":
                self.is_exclusive = value != "all"
            elif key == "AllowOverlap":
                self.is_floating = boolean_setting([one], SECTION, key, default=False)
            elif key == "Nodes":
                self.nodes = [*self.nodes, *words(fold_node(value))] if value else []
            elif key in self.lists:
                self.extend(key, value, file.path, one.line, tree)

    def extend(self, key: str, value: str, path: str, line: int, tree: Tree) -> None:
        """Add the valid names of an assignment to a list. An empty assignment resets the list."""
        names = self.lists[key]
        if not value:
            names.clear()
        for word in words(value):
            try:
                name = self.namer.expand(word)
                if key in SHARE_KEYS:
                    # The agent handles instance selectors and counts. The drop-in needs only the unit name.
                    name = name.rpartition("/")[2].partition("+")[0]
                name = tree.cluster_name(name)
                self.namer.check(name)
            except ValueError as error:
                tree.problem(path, line, self.namer.unit, key + "=" + word + ": " + str(error))
            else:
                names[name] = True

    def order_after_pulled_in(self) -> None:
        """Order a target after the units that it pulls in, as systemd does, unless an order is given."""
        ordered = {**self.lists["Before"], **self.lists["After"]}
        for key in PULLING:
            for name in self.lists[key]:
                if name not in ordered:
                    self.lists["After"][name] = True

    def conditions(self, name: str) -> list[str]:
        """Return the start conditions. ``name`` is this unit, or an instance of this template."""
        lines = [NEEDS_GRANT + name]
        return [*lines, NEEDS_LEASE] if self.is_exclusive and not self.is_floating else lines

    def is_kept_off(self, node: str) -> bool:
        """Return whether Nodes= definitely excludes this node."""
        is_plain = not "".join(self.nodes).strip(NAME_CHARACTERS)
        return bool(node and self.nodes) and is_plain and node not in self.nodes

    def lines(self, remote: frozenset[str] = frozenset()) -> list[str]:
        """Return the [Unit] part of the drop-in; docs/decisions/ gives the reasons for its lines."""
        name = self.namer.name
        lines = [
            "Requires=synod-gate@" + name + ".service",
            "After=synod-gate@" + name + ".service synod.target",
            *self.conditions(name),
            "Wants=synod-hold@" + name + ".service",
            "Before=synod-shutdown.service",
            *self.late(),
            *self.lock_manager(),
            *self.proof(self.conditions(name)),
        ]
        # After= would make PID 1 stop this unit first. Without it, the gate alone orders the starts.
        after = {other: True for other in self.lists["After"] if other not in self.lists["StopAfter"]}
        for key, edge, mirror in (
            ("Requires", "Requires", "synod-mirror@"),
            ("Wants", "Wants", "synod-mirror@"),
            # The agent restarts an upheld unit; the drop-in only starts it together with this unit.
            ("Upholds", "Wants", "synod-mirror@"),
            # The gate waits until one of them is up.
            ("RequiresAny", "Wants", "synod-mirror@"),
            # Not BindsTo=: PID 1 would stop a running unit when it becomes annotated, as the target is not
            # active yet. The agent stops the target with a job, which Requires= propagates as well.
            ("BindsTo", "Requires", "synod-bound@"),
        ):
            # An exclusive unit needs no mirrors for Requires=: its gate opens only when its providers are
            # up, and the agent stops it with a job of its own. A floating unit has none at all.
            is_gated = self.is_floating or (key == "Requires" and self.is_exclusive)
            for other in () if is_gated else self.lists[key]:
                if edge + "=" + mirror + other + ".target" not in lines:
                    lines.append(edge + "=" + mirror + other + ".target")
                if other in after and "After=" + mirror + other + ".target" not in lines:
                    lines.append("After=" + mirror + other + ".target")
        # PID 1 loads every unit that is named, recursively. So omit the local ordering after a required
        # provider that cannot run here; the gate waits for that provider.
        needed = {**self.lists["Requires"], **self.lists["BindsTo"]}
        lines += ["After=" + other for other in after if other not in remote or other not in needed]
        lines += ["Before=" + other for other in self.lists["Before"]]
        return lines if not self.lists["PropagatesReloadTo"] else [*lines, self.reload()]

    def service(self, name: str, conditions: list[str]) -> list[str]:
        """Return the [Service] part of the drop-in. ``name`` is the unit whose grant it runs under."""
        # This file holds the fencing token, $SYNOD_EPOCH. The dash lets ExecStop= run after the grant is
        # withdrawn.
        lines = [f"EnvironmentFile=-/{ENVIRONMENTS}/{name}"]
        if self.comes_back and not any(self.roots.values()):
            # Since systemd 254, Restart= does not check ConditionPathExists=. The plus runs the test outside
            # the unit's sandbox, but not outside its root directory, which may lack the program.
            paths = [line.partition("=")[2] for line in conditions]
            tests = " -a ".join("-e " + path.replace("\\", "\\\\") for path in paths)
            lines.append("ExecCondition=+/usr/bin/test " + tests)
        if NEEDS_LEASE in conditions:
            lines += teardown_lines(self.namer.name, self.assignments)
        return lines

    def proof(self, conditions: list[str]) -> list[str]:
        """Return the lines that keep the evidence of a failed stop, if service() cannot record it."""
        is_service = self.namer.unit.endswith(".service") and NEEDS_LEASE in conditions
        return (
            proof_lines(self.namer.name, self.assignments, is_visible=self.is_visible) if is_service else []
        )

    def late(self) -> list[str]:
        """Return the default dependencies without those that order the unit before an early target.

        The boot must not wait for a gated unit: that waits for the agent, which waits for the boot.
        """
        if self.has_defaults and self.namer.unit.endswith(EARLY_SUFFIXES):
            return [
                "DefaultDependencies=no",
                "Requires=sysinit.target",
                "After=sysinit.target",
                "Conflicts=shutdown.target",
                "Before=shutdown.target",
            ]
        if not self.has_defaults or not self.namer.unit.endswith(STORAGE_SUFFIXES):
            return []
        lines = ["DefaultDependencies=no", "Conflicts=umount.target", "Before=umount.target"]
        kind = self.storage.get("Type", "").rpartition(".")[2]  # the subtype, if there is one
        if kind in NETWORK_TYPES or "_netdev" in self.storage.get("Options", "").split(","):
            lines += ["Wants=network-online.target", "After=network-online.target remote-fs-pre.target"]
        return lines

    def lock_manager(self) -> list[str]:
        """Return the lines for a GFS2. With Requires=, a restart of the daemon would unmount it."""
        lines = [
            # No member can recover from a failure or an unmount while another has no agent.
            "Upholds=synod-dlm.service synod.service",
            "After=synod-dlm.service",
            "AssertPathExists=/run/synod-dlm/serving",
            # An isolate spares mounts, and a node that keeps a lockspace without its agent is reset.
            "Conflicts=rescue.target emergency.target",
        ]
        return lines if self.needs_dlm else []

    def is_stored_in(self, other: str) -> bool:
        """Return whether this mount, automount or swap lies in the file system of a mount or automount."""
        stem, _, kind = other.rpartition(".")
        unit = self.namer.unit
        if unit == other:
            return False  # a directory can be bind-mounted on itself
        if unit.startswith(stem + "-") or (kind == "automount" and unit == stem + ".mount"):
            return True
        try:
            return (self.storage.get("What", "") + "/").startswith("/" + unescape(stem) + "/")
        except ValueError:
            return False

    def reload(self) -> str:
        """Return the line that propagates the unit's reload to its hold, which reports it to the agent."""
        return "PropagatesReloadTo=synod-hold@" + self.namer.name + ".service"


def refusal(unit: str) -> str:
    """Return why a unit cannot be annotated, or an empty string."""
    if is_own_unit(unit):
        return "Synod's own units cannot be annotated"
    if not is_unit_name(unit) or unit.rpartition(".")[2] in UNSTARTABLE:
        return "units of this name or type cannot be annotated"
    return ""
