# SPDX-License-Identifier: LGPL-2.1-or-later
"""An agent that reads only what has changed tells its engine the same as a new agent, with few calls.

The files, the generator and the message bus are real. PID 1 is a fake that loads files by the rules which
tests/early/test_systemd.py compares with systemd's.
"""

import asyncio
import contextlib
import os
import shutil
import subprocess
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any

import pytest

from synod.agent.local.unit_monitor import UnitMonitor
from synod.base.ids import UnitName
from synod.config.dropins import scan
from synod.early.unit_names import template_of
from synod.engine.protocol.events import Event, SpecsLoaded, UnitObserved
from synod.host.generated import Generated
from synod.host.paths import Paths
from synod.host.runtime_files import GateFiles
from synod.host.systemd.bus import Bus
from synod.host.systemd.names import NAME
from synod.host.systemd.shim import Message, Variant
from tests.host.systemd.conftest import Daemon, FakeSystemd, FakeUnit
from tests.paths import ROOT

ETC, RUN, USR = "etc/systemd/system", "run/systemd/system", "usr/lib/systemd/system"
SERVICE = "[Service]\nExecStart=/bin/true\n"
ANNOTATED = f"{SERVICE}[X-Synod]\n"
BAD = "[Service]\nType=dbus\n"
"""Without BusName=, PID 1 refuses to load the unit."""


@dataclass(slots=True)
class LoadingSystemd(FakeSystemd):
    """Keeps the files of an active unit until the next reload, and loads any other unit on demand."""

    root: Path = Path()
    held: dict[str, tuple[str, str, list[str]]] = field(default_factory=dict)

    def load(self, name: str) -> tuple[str, str, list[str]]:
        if name in self.held:
            return self.held[name]
        if name.startswith(("synod-", "none.")):
            return "loaded", "", []
        files = scan(self.root).find(name)
        if files.fragment is None:
            return "masked" if files.is_masked else "not-found", "", []
        is_bad = any(BAD in path.read_text() for path in (files.fragment, *files.dropins) if path.exists())
        return "bad-setting" if is_bad else "loaded", str(files.fragment), list(map(str, files.dropins))

    def run(self, name: str, *, is_silent: bool = False) -> None:
        """Start a unit, or stop it if it is active."""
        if self.units.pop(name, None) is None:
            self.held[name] = self.load(name)
            self.add(name, active="active", sub="running")
        else:
            del self.held[name]
        if not is_silent:
            self.changed(name)

    def reload(self) -> None:
        places = [self.root / f"run/systemd/generator{end}" for end in ("", ".early", ".late")]
        for place in places:
            shutil.rmtree(place, ignore_errors=True)
            place.mkdir(parents=True)
        command = ROOT / "generators/synod-generator", *places
        subprocess.run(command, env={"SYNOD_ROOT": str(self.root)}, check=True, timeout=60)
        if (other := self.root / "opt/generated").exists():
            shutil.copytree(other, places[2], dirs_exist_ok=True)
        names, self.held = list(self.held), {}
        self.held = {name: self.load(name) for name in names}

    def find(self, name: str) -> FakeUnit:
        unit = self.units.get(name) or FakeUnit(name=name)
        unit.load = self.load(name)[0]
        return unit

    def keep_loaded(self, message: Message, name: str) -> Message:
        if self.load(name)[0] != "loaded":
            return self.refuse(message, NAME + ".NoSuchUnit", f"Unit {name} cannot be loaded.")
        return Message.new_method_return(message)

    def answer(self, message: Message, body: list[Any]) -> Message | None:
        if message.member == "Reload":
            self.reload()
        return FakeSystemd.answer(self, message, body)

    def unit_properties(self, path: str) -> dict[str, Any]:
        first, *escaped = path.rpartition("/")[2].split("_")
        name = first + "".join(chr(int(part[:2], 16)) + part[2:] for part in escaped)
        unit, (load, fragment, dropins) = self.find(name), self.load(name)
        texts = {"Id": name, "LoadState": load, "ActiveState": unit.active, "SubState": unit.sub}
        return FakeSystemd.unit_properties(self, "") | {
            **{key: Variant("s", text) for key, text in (texts | {"FragmentPath": fragment}).items()},
            "DropInPaths": Variant("as", dropins),
            "InactiveExitTimestampMonotonic": Variant("t", 0),
        }

    def put(self, path: str, text: str) -> None:
        """Write a file. One that exists keeps its inode and its time, and its size if the text has it."""
        file = self.root / path
        file.parent.mkdir(parents=True, exist_ok=True)
        if file.is_symlink():
            file.unlink()
        file.write_text(text.ljust(200, "\n"))
        os.utime(file, (1, 1))

    def link(self, path: str, target: str) -> None:
        file = self.root / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.unlink(missing_ok=True)
        file.symlink_to(target)

    def fallbacks(self) -> dict[str, str]:
        return {one.parent.name: one.read_text() for one in (self.root / ETC).glob("*/*-fallback.conf")}

    def asked_about(self) -> set[str]:
        """Return the units whose files were asked for since the last call."""
        calls, self.calls = self.calls, []
        return {body[0] for member, body in calls if member == "RefUnit"}


class Listener:
    """What the engine and the journal get from an agent."""

    def __init__(self, systemd: LoadingSystemd) -> None:
        paths, self.bus = Paths(root=systemd.root), Bus(address=systemd.address)
        self.monitor = UnitMonitor(self.bus, Generated(paths), GateFiles(paths), self, self.feed, {})
        self.loaded = SpecsLoaded(specs=(), units=())
        self.has_read = asyncio.Event()
        self.up: dict[str, bool] = {}

    def send(self, *_: object, **__: object) -> None:
        pass

    def feed(self, event: Event) -> None:
        if isinstance(event, SpecsLoaded):
            self.loaded = event
            self.up = {spec.unit: self.up.get(spec.unit, False) for spec in event.specs}
            self.up |= {one.unit: one.is_up for one in event.units}
            self.has_read.set()
        elif isinstance(event, UnitObserved):
            self.up[event.unit.unit] = event.unit.is_up

    @property
    def known(self) -> set[UnitName]:
        return {*(spec.unit for spec in self.loaded.specs), *self.loaded.errors}

    @property
    def result(self) -> tuple[object, ...]:
        monitor, loaded = self.monitor, self.loaded
        return (
            loaded.specs,
            loaded.errors,
            loaded.triggers,
            monitor.annotations.aliases,
            monitor.annotations.templates,
        )

    async def read(self) -> None:
        """Let the agent do the work that is due, as far as its next event."""
        self.has_read.clear()
        task = asyncio.create_task(self.monitor.annotations.keep_read())
        ready = asyncio.create_task(self.has_read.wait())
        done, _ = await asyncio.wait([task, ready], timeout=120, return_when=asyncio.FIRST_COMPLETED)
        assert done == {ready}, done
        task.cancel()
        await asyncio.wait([task])


@contextlib.asynccontextmanager
async def agent(systemd: LoadingSystemd, logged: set[UnitName] | None = None) -> AsyncIterator[Listener]:
    one = Listener(systemd)
    tasks = [asyncio.create_task(one.bus.run()), asyncio.create_task(one.monitor.manager.run())]
    try:
        await one.bus.wait_connected()
        one.monitor.annotations.set_logged(logged or (), ())
        one.monitor.annotations.reread()
        await one.read()
        yield one
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


@pytest.fixture
async def systemd(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[LoadingSystemd]:
    daemon = Daemon(tmp_path)
    daemon.start()
    fake = LoadingSystemd(daemon.address, root=tmp_path / "root")
    monkeypatch.setenv("SYNOD_ROOT", str(fake.root))
    for name in "etc/synod/member", "run/synod/booted":
        fake.put(name, "")
    await fake.connect()
    yield fake
    fake.leave()
    daemon.kill()


# Equal to a full read

PLAIN = "a.service", "b.service", "p-c.service", "p-d.service", "t.target", "a.timer"
INSTANCES = "j@1.service", "j@2.service"
STEMS = *PLAIN, "j@.service", "j@1.service", "p-.service", "service", "other.service"
NAMED = *PLAIN[:5], *INSTANCES, "other.service"
KEYS = "After", "After", "Before", "Requires", "Conflicts", "ColocateWith", "SeparateFrom"
LINES = "Nodes=x", "Nodes=y", "Instances=2", "Instances=all", "AllowOverlap=yes", "Typo=1", "Nodes=%H"


def text_of(random: Random, start: str) -> str:
    lines = [f"{random.choice(KEYS)}={random.choice(NAMED)}" for _ in range(random.randrange(3))]
    lines += random.sample(LINES, random.random() < 0.3)
    local = f"[Unit]\n{random.choice(['After', 'Before', 'Wants', 'PartOf'])}={random.choice(NAMED)}\n"
    start += random.choices(["", local, "[Unit]\nRefuseManualStop=yes\n", BAD], [10, 8, 1, 2])[0]
    return start + ("[X-Synod]\n" + "\n".join(lines) if random.random() < 0.85 else "")


def edit(systemd: LoadingSystemd, random: Random) -> None:
    place, unit = random.choice([ETC, ETC, RUN, USR, "run/systemd/transient"]), random.choice(STEMS[:8])
    files = sorted(
        path
        for top in (ETC, RUN, USR, "opt", "run/systemd/transient")
        for path in (systemd.root / top).rglob("*")
        if not path.is_dir() and "fallback" not in path.name
    )
    path = str(random.choice(files).relative_to(systemd.root))
    match random.randrange(14):
        case 0 | 1:
            systemd.put(f"{place}/{unit}", text_of(random, SERVICE))
        case 2 | 3:
            systemd.put(f"{place}/{random.choice(STEMS)}.d/{random.choice('xy')}.conf", text_of(random, ""))
        case 4 | 5 | 6:
            systemd.put(path, text_of(random, SERVICE))
        case 7:
            (systemd.root / path).unlink()
        case 8:
            systemd.link(random.choice([f"{ETC}/{unit}", f"{ETC}/{unit}.d/x.conf"]), "/dev/null")
        case 9:
            systemd.link(f"{ETC}/other.service", random.choice(PLAIN[:4]))
        case 10:
            systemd.put("etc/synod/aliases", f"other.service {random.choice(PLAIN[:4])}\n")
        case 11:
            systemd.put(f"{USR}/j.socket", f"[Socket]\nAccept={random.choice(['yes', 'no'])}\n")
        case 12:
            name = random.choice(["g.service", "b.service.d/g.conf"])
            systemd.put(f"opt/generated/{name}", text_of(random, SERVICE))
        case _:
            systemd.link(f"{ETC}/t.target.wants/{random.choice(NAMED)}", f"../{unit}")
            systemd.put("etc/hostname", random.choice("xy"))


@pytest.mark.slow
@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("seed", range(12))
async def test_the_result_equals_that_of_a_full_read(systemd: LoadingSystemd, seed: int) -> None:
    random = Random(seed)
    systemd.put("etc/hostname", "x")
    for name in STEMS[:7]:
        systemd.put(f"{USR}/{name}", ANNOTATED)
    systemd.reload()
    async with agent(systemd) as old:
        for _ in range(25):
            for _ in range(random.randrange(3)):
                edit(systemd, random)
            if random.random() < 0.5:
                systemd.run(random.choice(NAMED[:-1]))
            if random.random() < 0.3:
                await old.monitor.annotations.know(UnitName(random.choice(INSTANCES)))
            reloads = systemd.count("Reload")
            if random.random() < 0.35:  # the files have changed without a reload
                old.monitor.on_connected()
                await old.read()
            else:
                systemd.run(random.choice(NAMED[:-1]), is_silent=True)
                await old.monitor.annotations.reload()
                reloads += 1
            while reloads != systemd.count("Reload"):  # the agent has removed a drop-in, and has reloaded
                reloads = systemd.count("Reload")
                old.monitor.on_reloading(is_reloading=False)
                await old.read()
            fallbacks = systemd.fallbacks()
            up = {spec.unit: old.up.get(spec.unit, False) for spec in old.loaded.specs}
            async with agent(systemd, set(filter(template_of, old.known))) as new:
                assert old.result == new.result
            assert systemd.fallbacks() == fallbacks
            assert up == {unit: unit in systemd.units for unit in up}


# In proportion to what has changed


@pytest.fixture
async def crowded(systemd: LoadingSystemd) -> AsyncIterator[Listener]:
    """An agent with 12 units, of which half are active, and a template."""
    for name in ("job@", *(f"u{number}" for number in range(12))):
        systemd.put(f"{ETC}/{name}.service", ANNOTATED)
    systemd.reload()
    for number in range(6):
        systemd.run(f"u{number}.service")
    async with agent(systemd) as one:
        for name in ("synod-pending@u9.service.target", "u9.service"):
            await one.monitor.jobs.read(UnitName(name))  # the first reads of the watches have ended then
        systemd.calls.clear()
        yield one


async def test_a_reload_without_a_change_only_lists_the_units(
    systemd: LoadingSystemd, crowded: Listener
) -> None:
    await crowded.monitor.annotations.reload()
    assert {member for member, _ in systemd.calls} == {"Reload", "ListUnitsByPatterns"}
    assert len(systemd.calls) < 5
    assert (len(crowded.loaded.specs), crowded.loaded.units) == (12, ())


async def test_a_reload_reads_the_changed_unit_alone(systemd: LoadingSystemd, crowded: Listener) -> None:
    systemd.put(f"{ETC}/u10.service", f"{ANNOTATED}Priority=7\n")
    await crowded.monitor.annotations.reload()
    assert len(systemd.calls) < 10
    assert systemd.asked_about() == {"u10.service"}
    assert [spec.unit for spec in crowded.loaded.specs if spec.priority == 7] == ["u10.service"]
    assert crowded.loaded.edited == ("u10.service",)


async def test_a_new_instance_is_read_alone(systemd: LoadingSystemd, crowded: Listener) -> None:
    systemd.put(f"{ETC}/u10.service", f"{ANNOTATED}Priority=7\n")
    await crowded.monitor.annotations.know(UnitName("job@a.service"))
    assert "job@a.service" in crowded.known
    assert "job@a.service.d" in systemd.fallbacks()
    assert not [body for _, body in systemd.calls if ["*"] in body]
    assert systemd.asked_about() == {"job@a.service"}
    assert not [spec for spec in crowded.loaded.specs if spec.priority], "no reload has followed that edit"


async def test_an_edit_is_read_again_when_a_reload_has_refused_it(
    systemd: LoadingSystemd, crowded: Listener
) -> None:
    systemd.put(f"{ETC}/u0.service", BAD + ANNOTATED)
    crowded.monitor.on_connected()
    await crowded.read()
    assert "u0.service" in crowded.known, "PID 1 still has the old contents"
    systemd.run("u0.service")
    await crowded.monitor.annotations.reload()
    assert "u0.service" not in crowded.known


# Forgotten instances

JOB = UnitName("job@a.service")


@pytest.mark.parametrize("is_reloaded", [False, True])
async def test_an_instance_without_a_row_is_forgotten(
    systemd: LoadingSystemd, crowded: Listener, is_reloaded: bool
) -> None:
    await crowded.monitor.annotations.know(JOB)
    crowded.monitor.annotations.set_logged([JOB], ())
    if is_reloaded:  # the generator then lists the instance
        await crowded.monitor.annotations.reload()
    assert await crowded.monitor.annotations.unnamed([JOB], is_thorough=True) == {JOB}
    systemd.calls.clear()
    crowded.monitor.annotations.set_logged([], ())
    await crowded.read()
    assert JOB not in crowded.known
    assert crowded.monitor.manager.last_state(JOB) is None
    assert not (systemd.root / ETC / f"{JOB}.d").exists()
    assert systemd.count("Reload") == 0
    async with agent(systemd) as new:
        assert JOB not in new.known


@pytest.mark.parametrize("has_job", [False, True])
async def test_an_instance_that_is_being_started_outlives_its_row(
    systemd: LoadingSystemd, crowded: Listener, has_job: bool
) -> None:
    await crowded.monitor.annotations.know(JOB)
    crowded.monitor.annotations.set_logged([JOB], ())
    if has_job:
        systemd.run(JOB)
    crowded.monitor.annotations.set_logged([], () if has_job else [JOB])
    await crowded.read()
    assert JOB in crowded.known
    assert f"{JOB}.d" in systemd.fallbacks()


@pytest.mark.parametrize("active", ["inactive", "active", "failed"])
async def test_only_the_hold_of_a_completed_instance_is_stopped(
    systemd: LoadingSystemd, crowded: Listener, active: str
) -> None:
    hold = systemd.add(f"synod-hold@{JOB}.service", active="active", sub="exited")
    systemd.add(JOB, active=active)
    assert await crowded.monitor.annotations.unnamed([JOB]) == ({JOB} if active == "inactive" else set())
    assert hold.active == "active"
    assert await crowded.monitor.annotations.unnamed([JOB], is_thorough=True) == set(), (
        "PID 1 has kept it loaded"
    )
    assert hold.active == ("inactive" if active == "inactive" else "active")


@pytest.mark.parametrize(
    ("path", "text"),
    [
        (f"{ETC}/multi-user.target.wants/{JOB}", None),
        (f"{RUN}/x.service.requires/{JOB}", None),
        (f"{ETC}/x.service.upholds/{JOB}", None),
        (f"{ETC}/nick@a.service", None),
        (f"{ETC}/{JOB}.d/own.conf", "[Unit]\n"),
        (f"{USR}/{JOB}", ANNOTATED),
        (f"{USR}/x.timer", f"[Timer]\nUnit={JOB}\n"),
        (f"{USR}/x.service.d/y.conf", f"[Unit]\nWants=y.service \\\n  {JOB}\n"),
        ("", ""),
    ],
)
async def test_what_names_an_instance(
    systemd: LoadingSystemd, crowded: Listener, path: str, text: str | None
) -> None:
    other = UnitName("job@b.service")
    if not path:
        systemd.run(JOB)
    elif text is None:
        systemd.link(path, f"/{ETC}/job@.service")
    else:
        systemd.put(path, text)
    assert await crowded.monitor.annotations.unnamed([JOB, other], is_thorough=True) == {other}
