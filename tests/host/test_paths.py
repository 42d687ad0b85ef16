# SPDX-License-Identifier: LGPL-2.1-or-later
from pathlib import Path

from synod.host.paths import Paths


def names(paths):
    return {name: getattr(paths, name) for name in dir(Paths) if isinstance(getattr(Paths, name), property)}


def test_these_names_are_what_units_and_the_generator_use():
    assert {name: str(path) for name, path in names(Paths()).items()} == {
        "runtime": "/run/synod",
        "member": "/etc/synod/member",
        "grants": "/run/synod/grant",
        "up": "/run/synod/up",
        "environments": "/run/synod/env",
        "saved_states": "/run/synod/state",
        "stops": "/run/synod/stop",
        "lease": "/run/synod/lease",
        "incarnation": "/run/synod/incarnation",
        "may_run_units": "/run/synod/may-run-units",
        "booted": "/run/synod/booted",
        "starts": "/run/synod/starts",
        "diverged": "/var/lib/synod/log/diverged",
        "watchdog_ticket_deadline": "/run/synod/watchdog-ticket-deadline",
        "watchdog_deadline": "/run/synod/watchdog-deadline",
        "monitor_socket": "/run/synod-monitor/monitor.sock",
        "stub_program": "/usr/lib/synod/synod-stub",
        "watchdog_heartbeat": "/run/synod/watchdog-heartbeat",
        "last_generated": "/run/synod/generated",
        "agent_socket": "/run/synod/agent.sock",
        "api_socket": "/run/synod-api/agent.sock",
        "groups_socket": "/run/synod-api/groups.sock",
        "inhibitors": "/run/synod-inhibitors",
        "locks": "/run/synod/locks",
        "state": "/var/lib/synod",
        "log": "/var/lib/synod/log",
        "history": "/var/lib/synod/history/events.db",
        "fence_checks": "/var/lib/synod/fence-checks.json",
        "fence_socket": "/run/synod-fence/fenced.sock",
        "fence_configured": "/run/synod-fence/configured",
        "fence_history": "/var/lib/synod-fence/history.json",
        "fence_seen_on": "/var/lib/synod-fence/seen-on.json",
        "admitted": "/run/synod/admitted",
        "renewed": "/run/synod/renewed",
        "fence_disk": "/run/synod-fence-disk",
        "fence_disk_armed": "/run/synod-fence/disk-armed",
        "fence_disk_settled": "/run/synod-fence-disk/settled",
        "fence_disk_warning": "/run/synod-fence-disk/warning",
        "fence_disk_socket": "/run/synod-fence-disk/socket",
        "keys": "/var/lib/synod/tls",
        "checked_version": "/run/synod/checked-version",
        "push_trigger": "/run/synod/push-trigger",
        "record": "/var/lib/synod/etcd",
        "configuration": "/etc/synod",
        "generator_output": "/run/systemd/generator",
        "runtime_units": "/run/systemd/system",
        "in_use": "/run/synod/in-use",
        "proved": "/run/synod/proved",
        "resources": "/run/synod-ocf",
        "drbd_directory": "/run/synod-drbd",
        "drbd_program": "/usr/lib/synod/synod-drbd",
        "own_boot_id": "/run/synod/own-boot-id",
        "local_units": "/etc/systemd/system",
        "handover": "/etc/synod/handover.json",
        "ocf_root": "/usr/lib/ocf",
        "crm_programs": "/usr/lib/synod/crm",
        "quadlets": "/etc/containers/systemd",
        "undo_record": "/var/lib/synod/files-undo.json",
        "installed_files": "/var/lib/synod/files-installed.json",
    }


def test_a_root_moves_everything():
    for path in names(Paths.from_environment({"SYNOD_ROOT": "/tmp/x"})).values():
        assert path.is_relative_to("/tmp/x")


def test_no_root_is_the_root():
    assert Paths.from_environment({}).root == Paths.from_environment({"SYNOD_ROOT": ""}).root == Path("/")
