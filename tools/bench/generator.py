# SPDX-License-Identifier: LGPL-2.1-or-later
"""Measures synod-generator on trees of 0, 100, 1000 and 5000 unit files (``make bench-generator``).

The generator blocks the boot and every daemon-reload. Absolute times on a shared machine mean little, so its
time is also given as a multiple of the interpreter's startup time. The runs on all trees alternate with runs
of the bare interpreter. One unit file in fifty is annotated, and one in ten has a drop-in. The output goes
to a tmpfs, as it does at boot.
"""

import argparse
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from harness.results import last_line, table

SOURCE = Path(__file__).resolve().parents[2]
GENERATOR = "generators/synod-generator"
PYTHON = ("/usr/bin/python3", "-BISE")
SIZES = (0, 100, 1000, 5000)

PLAIN = """[Unit]
Description=Unit number {number} of a system as large as this one
Documentation=man:example(8)
After=network.target
Wants=network.target

[Service]
Type=notify
ExecStart=/usr/lib/example/daemon --number={number}
Restart=on-failure
ProtectSystem=strict
ProtectHome=yes

[Install]
WantedBy=multi-user.target
"""
ANNOTATION = "\n[X-Synod]\nRequires=unit-{other}.service\nAfter=unit-{other}.service\nInstances=1\n"


def build(root: Path, size: int) -> None:
    """Make a tree of ``size`` unit files below a root that is a member of a cluster."""
    vendor, admin = root / "usr/lib/systemd/system", root / "etc/systemd/system"
    for directory in (vendor, admin, root / "etc/synod"):
        directory.mkdir(parents=True)
    (root / "etc/synod/member").write_text("bench\n")
    for number in range(size):
        name = f"unit-{number}.service"
        text = PLAIN.format(number=number)
        if number % 50 == 0:
            text += ANNOTATION.format(other=number + 1)
        (vendor / name).write_text(text)
        if number % 10 == 0:
            dropin = admin / f"{name}.d"
            dropin.mkdir()
            (dropin / "local.conf").write_text("[Service]\nNice=5\n")


def install(base: Path) -> None:
    """Copy the generator and its modules, and compile those, as the installation of the packages does."""
    for folder in ("generators", "src/synod/early"):
        shutil.copytree(SOURCE / folder, base / folder, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(SOURCE / "src/synod/__init__.py", base / "src/synod")
    subprocess.run((*PYTHON, "-m", "compileall", "-q", str(base / "src")), check=True)


def run(command: tuple[str, ...], environment: dict[str, str]) -> float:
    """Return the milliseconds that one run of a command takes."""
    begin = time.monotonic_ns()
    subprocess.run(command, env=environment, check=True)
    return (time.monotonic_ns() - begin) / 1e6


def measure(base: Path, output: Path, runs: int) -> dict[str, list[float]]:
    """Return the times of every tree and of the bare interpreter, measured in turn."""
    environment = {"PATH": os.environ.get("PATH", "/usr/bin:/bin")}
    times: dict[str, list[float]] = {"python": [], **{str(size): [] for size in SIZES}}
    for _ in range(runs):
        times["python"].append(run((*PYTHON, "-c", "pass"), environment))
        for size in SIZES:
            (output / str(size)).mkdir(exist_ok=True)
            generator = (str(base / GENERATOR), str(output / str(size)))
            times[str(size)].append(run(generator, {**environment, "SYNOD_ROOT": str(base / str(size))}))
    return times


def main() -> None:
    """Print a table for people and, as the last line, one JSON object for comparison."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--runs", type=int, default=40, help="how often each tree is measured (default: 40)")
    runs = parser.parse_args().runs
    prefix = "synod-bench-"
    memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
    with (
        tempfile.TemporaryDirectory(prefix=prefix) as base,
        tempfile.TemporaryDirectory(prefix=prefix, dir=memory) as output,
    ):
        install(Path(base))
        for size in SIZES:
            build(Path(base) / str(size), size)
        times = measure(Path(base), Path(output), runs)
    medians = {name: statistics.median(values) for name, values in times.items()}
    rows = [(name, median, min(times[name]), median / medians["python"]) for name, median in medians.items()]
    print(*table(("unit files:s", "median ms:.1f", "min ms:.1f", "x python:.2f"), rows), sep="\n")
    ratios = {f"files_{size}": round(medians[str(size)] / medians["python"], 3) for size in SIZES}
    figures = {f"{name}_ms": round(value, 2) for name, value in medians.items()}
    print(last_line("generator", figures, ratios))


if __name__ == "__main__":
    main()
