# SPDX-License-Identifier: LGPL-2.1-or-later
"""The verdict on every fence agent of Debian 12 and 13, compared with the tables in tests/golden/fence.

SYNOD_REWRITE=1 rewrites the tables. Before you accept the line of a new agent, read how its source finds the
power state and whether it uses the port: the metadata does not tell everything (fence/rules.py).

Debian 12's agents are installed on the host. Those of Debian 13 are downloaded and unpacked; they run with
their own library, but on the host's Python.
"""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from synod.base.usec import format_span
from synod.fence.config import DeviceError, parse_device
from synod.fence.metadata import parse_metadata
from synod.fence.rules import REQUIRED_OPTIONS, judge
from synod.lab import sources
from tests.paths import GOLDEN

pytestmark = [pytest.mark.slow, pytest.mark.sweep(keep=0)]

PACKAGES = ("?source-package(^fence-agents$)", "libc6", "libnss3", "libnspr4")
"""The agents, and the libraries of those that are written in C."""


def installed(_: Path) -> Iterator[tuple[str, list[str]]]:
    files = subprocess.check_output(("dpkg-query", "--listfiles", "fence-agents"), text=True).split("\n")
    yield from ((Path(file).name, [file]) for file in files if file.startswith("/usr/sbin/fence_"))


def downloaded(directory: Path) -> Iterator[tuple[str, list[str]]]:
    for name in ("lists/partial", "sources", "debs"):
        (directory / name).mkdir(parents=True)
    (directory / "sources/debian.sources").write_text(sources.load("trixie").text)
    settings = {
        "Dir::Etc::SourceList": os.devnull,
        "Dir::Etc::SourceParts": directory / "sources",
        "Dir::State::Lists": directory / "lists",
        "Dir::State::status": os.devnull,
        "Dir::Cache": directory,
        "Acquire::Languages": "none",
    }
    apt = ("apt-get", "-qq", *(f"-o{key}={value}" for key, value in settings.items()))
    subprocess.run((*apt, "update", "--error-on=any"), check=True)
    subprocess.run((*apt, "download", *PACKAGES), cwd=directory / "debs", check=True)
    root = directory / "root"
    for deb in (directory / "debs").iterdir():
        subprocess.run(("dpkg-deb", "--extract", deb, root), check=True)
    (loader,) = root.glob("usr/lib/*-linux-*/ld-linux*")
    for program in root.glob("usr/sbin/fence_*"):
        if program.read_bytes().startswith(b"\x7fELF"):
            yield program.name, [str(loader), "--library-path", str(loader.parent), str(program)]
        else:
            yield program.name, ["env", f"PYTHONPATH={root}/usr/share/fence", str(program)]


def verdict(agent: str, argv: list[str]) -> str:
    """Judge the simplest file that could be accepted for the agent."""
    ran = subprocess.run(argv, input="action=metadata\n", capture_output=True, text=True, check=False)
    if ran.returncode != 0:
        return "no metadata"
    metadata = parse_metadata(ran.stdout)
    required = f"{REQUIRED_OPTIONS[agent][0]}=x" if agent in REQUIRED_OPTIONS else ""
    text = f"[Device]\nAgent={agent}\nNodes=a\nVerify={'status' in metadata.actions}\n[Options]\n{required}"
    try:
        usage = judge(parse_device(Path("x.fence"), text.encode()), metadata)
    except DeviceError as error:
        return "refused: " + error.finding.message.partition(f"{agent} ")[2]
    every = "".join(
        f"{name}={name}\n"
        for name, one in metadata.parameters.items()
        if one.kind == "string" and one.name not in ("action", "port", "plug", "nodename", "uuid", "domain")
    )
    secrets = judge(parse_device(Path("x.fence"), f"{text}\n{every}".encode()), metadata).secrets
    blanked = [name for name in secrets if metadata.parameters[name].name == name and "_script" not in name]
    kind = "auxiliary" if usage.is_auxiliary else "full"
    facts = f"{kind:10}{usage.node_option or 'one node':10}{usage.check_action:14}"
    return f"{facts}{format_span(usage.timeout_usec):10}{' '.join(blanked)}".rstrip()


@pytest.mark.parametrize(("table", "programs"), [("debian-12", installed), ("debian-13", downloaded)])
def test_the_verdict_on_every_agent(table, programs, tmp_path: Path) -> None:
    lines = [f"{'# agent':24}{'device':10}{'selects':10}{'check':14}{'timeout':10}blanked options"]
    lines += [f"{agent:24}{verdict(agent, argv)}" for agent, argv in sorted(programs(tmp_path))]
    golden = GOLDEN / "fence" / f"{table}.txt"
    if os.environ.get("SYNOD_REWRITE"):
        golden.write_text("\n".join(lines) + "\n")
    assert lines == golden.read_text().splitlines()
