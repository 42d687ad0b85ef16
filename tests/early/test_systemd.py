# SPDX-License-Identifier: LGPL-2.1-or-later
"""The reader of unit files and the generator, compared with systemd itself on generated trees.

``systemd --test`` loads units as PID 1 does, and prints them. One run serves many families of units. The
names in a family begin with its number, so only the drop-ins for a whole type connect the families.
"""

import os
import re
import subprocess
import tempfile
from collections import defaultdict
from pathlib import Path
from random import Random

from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from synod.config.dropins import scan
from synod.config.load import load_unit
from synod.config.specifiers import Host, expand
from synod.early.unit_search import SEARCH_PATH
from synod.early.unit_syntax import words
from tests.paths import ROOT

SYSTEMD = ["/usr/lib/systemd/systemd"]
NOBODY = 65534
FAMILIES = 20
PLACES = "etc/systemd/system.control", "etc/systemd/system", "run/systemd/system", "usr/lib/systemd/system"
UNITS = "{}-a-b", "{}-a", "{}--c", "{}-t-u@i", "{}-t-u@j\\x2d-k", "{}-t-u@own", "{}-t-u@bare"
STEMS = *UNITS[:-1], "{}-t-u@", "{}-", "{}--", "{}-a-", "{}-t-", "{}-t-@", "{}-t-@i", "{}-@", "{}-@i"
# Alias -> (target, further stems that apply through the alias).
ALIASES = {
    "{}p-q": ("{}-a-b", ["{}p-"]),
    "{}chain": ("{}p-q", []),
    "{}all-x@": ("{}-t-u@", ["{}all-x@i", "{}all-x@own", "{}all-", "{}all-@"]),
    "{}one@i": ("{}-t-u@", ["{}one@"]),
    "{}same@own": ("{}-t-u@own", ["{}same@"]),
    "{}invalid@i": ("{}-a", []),
}
DROPINS = "10.conf", "9.conf", "A.conf", "a.conf", "a-b.conf", "override.conf"
VALUES = {
    ("Unit", "Description"): ["", "one  two", "a=b # c", "\u00a0\u00e4", "x\\\\", "%n %N %p %P %i %I %j %%"],
    ("Unit", "Documentation"): ["", "man:a", "man:b \t man:%p", "man:c man:d man:e"],
    ("Unit", "RefuseManualStop"): ["", "yes", "ON", "0", "False", "perhaps"],
    ("Service", "Restart"): ["", "no", "always", "on-failure"],
}
BLANKS = "", "", "", " ", "\t ", "\\\n", " \\\n# comment\n  ", "\\\n ; comment \\\n"
NOISE = (
    "",
    "  ",
    "# [X-Synod]",
    "; comment \\",
    "no assignment",
    "=x",
    "X-Key=1 \\\n",
    "X-Key=1 \\\n[X-Synod]",
)


class RandomTree:
    """Unit files below a root. ``units`` are to be loaded; those in ``annotating`` are meant for Synod."""

    def __init__(self, root: Path, random: Random) -> None:
        self.root, self.random = root, random
        self.units, self.annotating = [], set()
        for directory in (*PLACES, "etc/synod", "opt", "run/systemd/generator"):
            (root / directory).mkdir(parents=True)
        (root / "lib").symlink_to("usr/lib")
        (root / "etc/synod/member").touch()
        for name in random.sample(DROPINS, random.randrange(3)):
            self.add_dropin("service", name)
        for number in range(FAMILIES):
            self.add_family(f"f{number}")

    def add_family(self, family: str) -> None:
        def name(pattern: str) -> str:
            return pattern.format(family) + ".service"

        random = self.random
        self.units += map(name, UNITS)
        for pattern in (*UNITS[:3], "{}-t-u@", *random.choice([(), ("{}-t-u@own",)])):
            for place in random.sample(PLACES, random.randint(1, 2)):
                self.add_fragment(self.root / place / name(pattern))
        for stem in random.choices(STEMS, k=random.randrange(12)):
            self.add_dropin(name(stem), random.choice((*DROPINS, ".hidden.conf", "a.conf~")))
        # Each alias has its own file name, because systemd does not order the aliases of a unit.
        for (alias, (target, stems)), file in zip(ALIASES.items(), DROPINS, strict=True):
            if random.random() < 0.7:
                way = random.choice(["", "../../../usr/lib/systemd/system/", "../../../lib/systemd/system/"])
                (self.root / random.choice(PLACES[:3]) / name(alias)).symlink_to(way + name(target))
            for stem in random.choices([alias, *stems], k=random.randrange(3)):
                self.add_dropin(name(stem), file)

    def add_fragment(self, path: Path) -> None:
        kind = self.random.randrange(25)
        if kind == 0:
            path.symlink_to("/dev/null")
        elif kind == 1:
            path.touch()
        else:
            if kind == 2:
                path.symlink_to(os.path.relpath(self.root / f"opt/{self.random.random()}", path.parent))
            self.write(path, "[Service]\nExecStart=/bin/true")

    def add_dropin(self, stem: str, name: str) -> None:
        path = self.root / self.random.choice(PLACES) / f"{stem}.d" / name
        path.parent.mkdir(exist_ok=True)
        if path.exists():
            return
        if self.random.random() < 0.15:
            path.symlink_to("/dev/null")
        else:
            self.write(path, self.random.choice(["", "\ufeff[Unit]", "Description=outside of any section"]))

    def write(self, path: Path, beginning: str) -> None:
        random, lines = self.random, [beginning]
        for section, key in random.choices(list(VALUES), k=random.randrange(4)):
            value = random.choice(VALUES[section, key]).replace(" ", " " + random.choice(BLANKS), 1)
            assignment = "".join(random.choice(BLANKS) + part for part in (key, "=", value))
            lines += [f"{random.choice(BLANKS)}[{section}] ", random.choice(NOISE), assignment, ""]
        if random.random() < 0.15:
            lines.append("[X-Synod]")
        if {"[X-Synod]", NOISE[-1]} & set(lines) and path.parent.name != "service.d":
            self.annotating.add(str(path))
        text = "\n".join(lines) + random.choice(["", "\n", " \\"])
        # With NUL bytes, a comment that names the section could be a header in UTF-16.
        ends = ["\n", "\n", "\r\n", "\r", *([] if "# [X-Synod]" in lines else ["\0"])]
        path.write_bytes(text.replace("\n", random.choice(ends)).encode())


def loaded_by_systemd(root: Path, units: list[str]) -> dict[str, dict[str, list[str]]]:
    """Return unit -> property -> values."""
    (root / PLACES[1] / "all.target").write_text(f"[Unit]\nAfter={' '.join(units)}\n")
    environment = {
        "SYSTEMD_UNIT_PATH": ":".join(str(root / one) for one in SEARCH_PATH),
        "SYSTEMD_GENERATOR_PATH": "/nonexistent",
    }
    command = [*SYSTEMD, "--test", "--system", "--no-pager", "--unit=all.target"]
    user = None if os.getuid() else NOBODY  # systemd refuses to run the test as root
    subprocess.run(["chmod", "-R", "a+rX", root], check=True, timeout=60)
    done = subprocess.run(command, env=environment, user=user, capture_output=True, check=False, timeout=120)
    assert done.returncode == 0, done.stderr
    found = {}
    for name, text in re.findall(r"^\t\S+ Unit (\S+):\n((?:\t\t.*\n)*)", done.stdout.decode(), re.MULTILINE):
        found[name] = defaultdict(list)
        for key, value in re.findall(r"^\t+([\w ]+): (.*)", text, re.MULTILINE):
            found[name][key].append(value)
    return found


def loaded_by_synod(index, name: str) -> dict[str, list[str]]:
    files, unit = index.find(name), load_unit(index, name, Host())
    if files.is_masked:
        return {"Unit Load State": ["masked"]}
    pages = []
    for _, one in unit.assignments("Unit", "Documentation"):
        pages = [*pages, *words(expand(one.value, name, Host()))] if one.value else []
    return {
        "Unit Load State": ["loaded"],
        "Alias": list(files.names[1:]),
        "Fragment Path": [str(files.fragment)],
        "DropIn Path": [str(path) for path in files.dropins],
        "Description": [expand(unit.value("Unit", "Description"), name, Host()) or name],
        "Documentation": pages,
        "RefuseManualStop": ["yes" if unit.is_true("Unit", "RefuseManualStop") else "no"],
    }


def compare(root: Path, random: Random) -> None:
    tree, output = RandomTree(root, random), root / "run/systemd/generator"
    command = ROOT / "generators/synod-generator", output
    subprocess.run(command, env={"SYNOD_ROOT": str(root)}, check=True, timeout=60)
    index, loaded = scan(root), loaded_by_systemd(root, tree.units)
    listed = (output / "synod-units").read_text().split()
    for name in tree.units:
        ours, theirs = loaded_by_synod(index, name), loaded[name]
        theirs["Alias"].sort()
        assert ours == {key: theirs[key] for key in ours}, name
        if theirs["Unit Load State"] == ["masked"]:
            continue
        assert {index.resolve(alias) for alias in (name, *theirs["Alias"])} == {name}
        is_annotated = not tree.annotating.isdisjoint(theirs["Fragment Path"] + theirs["DropIn Path"])
        assert (load_unit(index, name, Host()).annotation is not None) == is_annotated, name
        conditions = {one.split()[0] for one in theirs["ConditionPathExists"]}
        assert conditions == ({f"/run/synod/grant/{name}", "/run/synod/lease"} if is_annotated else set()), (
            name
        )
        assert not is_annotated or name in listed or re.sub("@.*", "@.service", name) in listed
        is_guarded = any("/run/synod/grant/" in line for line in theirs["Command Line"])
        assert is_guarded == (is_annotated and theirs["Restart"] != ["no"]), name


@given(st.randoms(use_true_random=True))
@settings(max_examples=8, deadline=None, phases=[Phase.generate])  # a smaller seed is no smaller tree
def test_units_are_read_and_gated_as_systemd_loads_them(random):
    with tempfile.TemporaryDirectory() as root:  # only its owner can enter tmp_path
        compare(Path(root), random)


def test_the_search_path_is_that_of_systemd():
    paths = subprocess.check_output(["systemd-analyze", "unit-paths"], env={}, text=True, timeout=60).split()
    assert list(dict.fromkeys(map(os.path.realpath, paths))) == [f"/{one}" for one in SEARCH_PATH]
