# SPDX-License-Identifier: LGPL-2.1-or-later
"""Detaches gated mounts, automounts and swaps from the boot; see synod-generator(8)."""

from synod.early.gating import NAME_LENGTH_MAX, STORAGE_TARGETS
from synod.early.generator.annotation import Annotation, Lines
from synod.early.generator.parts import Parts
from synod.early.generator.tree import STORAGE_SUFFIXES, Tree
from synod.early.unit_names import template_of

BOOT_TARGET = "multi-user.target"


def detach_storage(
    tree: Tree, annotated: dict[str, Annotation], parts: Parts, outputs: Lines, services: Lines
) -> dict[str, str | None]:
    """Keep the boot from starting gated mounts, automounts and swaps; return the early directory's files.

    Such a start would wait for a device that this node may lack, and a stop of the unit would stop the
    targets that require it. The boot runs only the unit's gate instead, which tells the agent that the unit
    is enabled. An enabled part is started by its owners. Each path maps to a text, or to None for a mask.
    """
    names = [name for name in (*annotated, *parts.owners) if name.endswith(STORAGE_SUFFIXES)]
    early: dict[str, str | None] = {}
    enabled = set()
    for target in (*STORAGE_TARGETS, BOOT_TARGET) if names else ():
        for kind, name in tree.links_in(target):
            if name in names:
                early[f"{target}.{kind}/{name}"] = None
                enabled.add(name)
    for name in sorted(enabled):
        for owner in parts.owners.get(name, ()):
            # The drop-in of an instance replaces that of its template, so it must repeat the gate.
            source = owner if owner in outputs else template_of(owner) or owner
            outputs[owner] = [*outputs.get(owner, outputs[source]), "Wants=" + name]
            services[owner] = services.get(source, [])
        if name in annotated and len(name) <= NAME_LENGTH_MAX:
            gate = "synod-gate@" + name + ".service"
            outputs.setdefault(BOOT_TARGET, []).extend(("Wants=" + gate, "After=" + gate))
    return {**early, **unordered(tree, {*names, *parts.owners})} if names else early


def unordered(tree: Tree, gated: set[str]) -> dict[str, str]:
    """Return copies of the previewed files that order gated units before a storage target, without that.

    A drop-in cannot remove an ordering. Besides mounts, this concerns the services for options such as
    x-systemd.growfs. Depending on the version of systemd, their ordering is in a drop-in of the target.
    """
    files = [(name, "Before=", set(STORAGE_TARGETS)) for name in sorted(gated) if tree.is_previewed(name)]
    for target in STORAGE_TARGETS:
        dropins = tree.dropin_files.get(target, {}).get(tree.preview, ())
        files += [(target + ".d/" + file, "After=", gated) for file in dropins]
    copies = {}
    for name, key, unwanted in files:
        text = tree.contents.get(tree.preview + "/" + name, b"").decode("utf-8", "surrogateescape")
        lines = []
        for line in text.split("\n"):
            words = line[len(key) :].split() if line.startswith(key) else []
            kept = [word for word in words if word not in unwanted]
            if kept == words:
                lines.append(line)
            elif kept:
                lines.append(key + " ".join(kept))
        if "\n".join(lines) != text:
            copies[name] = "\n".join(lines)
    return copies
