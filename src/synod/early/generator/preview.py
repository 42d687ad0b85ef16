# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs other generators into a directory of our own, to learn which units they will write."""

import posix

from synod.early.generator.output import make_directory
from synod.early.generator.tree import Tree
from synod.early.unit_search import entries

PREVIEW = "synod-preview"
GENERATOR_DIRECTORIES = ("/run", "/etc", "/usr/local/lib", "/usr/lib")  # + /systemd/system-generators
QUADLET_DIRECTORIES = ("/run/containers/systemd", "/etc/containers/systemd", "/usr/share/containers/systemd")


def previewed(tree: Tree) -> dict[str, tuple[list[str], dict[str, str]]]:
    """Return {generator: (options, environment)} for the generators whose output may have to be gated."""
    root = tree.root
    wanted: dict[str, tuple[list[str], dict[str, str]]] = {}
    if tree.has_gated_storage:
        wanted["systemd-fstab-generator"] = ([], {"SYSTEMD_FSTAB": root + "/etc/fstab"} if root else {})
    places = [root + directory for directory in QUADLET_DIRECTORIES]
    # The subdirectory "users" is for the service managers of users.
    if any(name != "users" for place in places for name, _ in entries(place)):
        wanted["podman-system-generator"] = (
            ["-no-kmsg-log"],
            {"QUADLET_UNIT_DIRS": ":".join(places)} if root else {},
        )
    return wanted


def run_generator(
    root: str, name: str, options: list[str], environment: dict[str, str], output: str
) -> None:
    """Run a generator if it is installed and not masked. Its regular run logs any errors in its input."""
    for directory in GENERATOR_DIRECTORIES:
        path = root + directory + "/systemd/system-generators/" + name
        if posix.access(path, posix.F_OK):
            break
    if not posix.access(path, posix.X_OK) or not posix.stat(path).st_size:
        return
    quiet = [(posix.POSIX_SPAWN_OPEN, fd, "/dev/null", posix.O_WRONLY, 0) for fd in (1, 2)]
    own = {key.encode(): value.encode() for key, value in environment.items()}
    variables = {**posix.environ, **own, b"SYSTEMD_LOG_TARGET": b"null"}
    posix.waitpid(posix.posix_spawn(path, [path, *options, output], variables, file_actions=quiet), 0)


def read_tree(root: str, output: str) -> Tree:
    """Return the tree, with the units that other generators will write."""
    tree = Tree(root)
    wanted = previewed(tree)
    if not wanted:
        return tree
    preview, problems = output + "/" + PREVIEW, []
    for name, (options, environment) in wanted.items():
        try:
            make_directory(preview)
            run_generator(root, name, options, environment, preview)
        except OSError as error:
            problems.append(name + ": cannot be run: " + (error.strerror or ""))
    tree = Tree(root, preview)
    tree.problems[:0] = problems
    return tree
