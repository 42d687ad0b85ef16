# SPDX-License-Identifier: LGPL-2.1-or-later
"""Writes a Plan to the generator's output directories."""

import posix

from synod.early.generator.annotation import NEEDS_GRANT, NEEDS_LEASE
from synod.early.generator.plan import Plan
from synod.early.generator.tree import Tree
from synod.early.paths import DROPIN, FALLBACK, OVERRIDES_FILE, PARTS_FILE, PROBLEMS_FILE, UNITS_FILE
from synod.early.unit_names import template_of


def write_all(output: str, early: str, tree: Tree, planned: Plan) -> bool:
    """Write as many files as possible; return whether all were written."""
    is_complete = True
    for name, lines in planned.outputs.items():
        directory = output + "/" + name + ".d"
        try:
            make_directory(directory)
            write(directory + "/" + DROPIN, render(lines, planned.services.get(name)))
        except OSError as error:
            is_complete = False
            tree.problem(directory, 0, name, str(error.strerror))
    fallbacks = missing_fallbacks(tree, planned) if early != output else {}
    for path, text in {**planned.early, **fallbacks}.items():
        try:
            write_early(early + "/" + path, text)
        except OSError as error:
            is_complete = False
            tree.problem(early + "/" + path, 0, "", str(error.strerror))
    if planned.early:
        write(f"{output}/{OVERRIDES_FILE}", ascii(planned.early))
    if planned.parts:
        write(f"{output}/{PARTS_FILE}", "".join(line + "\n" for line in planned.parts))
    # By rename, because an empty list on a full /run would tell the agent that no unit is annotated.
    write(f"{output}/.{UNITS_FILE}", "".join(unit + "\n" for unit in planned.units))
    posix.rename(f"{output}/.{UNITS_FILE}", f"{output}/{UNITS_FILE}")
    if tree.problems:
        write(f"{output}/{PROBLEMS_FILE}", "".join(problem + "\n" for problem in tree.problems))
    return is_complete


def missing_fallbacks(tree: Tree, planned: Plan) -> dict[str, str]:
    """Return {path: text} for the fallback drop-ins that the agent has yet to write below /etc.

    PID 1 asks for another daemon-reload when a unit gets a new drop-in. It ignores the agent's file while
    the early directory has a file of the same name.
    """
    outputs, local = planned.outputs, tree.root + "/etc/systemd/system"
    gated = [name for name in planned.units if NEEDS_LEASE in outputs[name]]
    gated += [line.split()[0] for line in planned.parts]
    missing = {name for name in gated if FALLBACK not in tree.dropin_files.get(name, {}).get(local, ())}
    return {
        name + ".d/" + FALLBACK: render([line for line in lines if line.startswith(NEEDS_GRANT)], None)
        for name, lines in outputs.items()
        if name in missing or template_of(name) in missing  # an instance may differ from its template
    }


def render(lines: list[str], service: list[str] | None) -> str:
    """Return a drop-in with these lines in its [Unit] and [Service] sections."""
    out = ["# Made by synod-generator from [X-Synod] sections; see synod-unit(5)."]
    if lines:
        out += ["[Unit]", *lines]
    if service:
        out += ["[Service]", *service]
    return "\n".join(out) + "\n"


def write(path: str, text: str) -> None:
    """Create or overwrite a file. Raises OSError."""
    fd = posix.open(path, posix.O_WRONLY | posix.O_CREAT | posix.O_TRUNC | posix.O_CLOEXEC, 0o644)
    try:
        data = text.encode("utf-8", "surrogateescape")
        while data:
            data = data[posix.write(fd, data) :]
    finally:
        posix.close(fd)


def make_directory(path: str) -> None:
    """Create a directory unless it exists. Raises OSError."""
    try:
        posix.mkdir(path, 0o755)
    except FileExistsError:
        return


def write_early(path: str, text: str | None) -> None:
    """Write a file, or a mask if ``text`` is None, and create its directory. Raises OSError."""
    make_directory(path.rpartition("/")[0])
    if text is not None:
        write(path, text)
    elif not posix.access(path, posix.F_OK):
        posix.symlink("/dev/null", path)
