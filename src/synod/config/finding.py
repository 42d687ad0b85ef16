# SPDX-License-Identifier: LGPL-2.1-or-later
"""The findings that the parsers and ``synodctl verify`` report: a problem, its position and a hint.

``CODES`` corresponds to synod-findings(7). The codes are stable; the texts may change.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final


class Severity(StrEnum):
    """The severity of a finding. An error keeps an annotated unit from starting on this node."""

    ERROR = "error"
    WARNING = "warning"
    INFO = "info"


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """A problem in a file. ``line`` is 0, and ``file`` or ``unit`` is empty, if it does not apply."""

    code: str
    severity: Severity
    file: str
    line: int
    unit: str
    message: str
    hint: str = ""

    def __str__(self) -> str:
        """Return ``FILE:LINE: UNIT: severity: message; hint [code]``, without the parts that are unknown."""
        place = f"{self.file}:{self.line}: " if self.line else f"{self.file}: " if self.file else ""
        unit = f"{self.unit}: " if self.unit else ""
        hint = f"; {self.hint}" if self.hint else ""
        return f"{place}{unit}{self.severity.value}: {self.message}{hint} [{self.code}]"


CODES: Final[dict[str, tuple[Severity, str]]] = {
    "unreadable": (Severity.ERROR, "A unit file or drop-in cannot be read."),
    "syntax": (Severity.ERROR, "A line of an annotated file violates systemd.syntax(7)."),
    "section-typo": (Severity.ERROR, "A line that resembles the header [X-Synod], but is not read as that."),
    "misplaced-key": (Severity.ERROR, "A key of [X-Synod] outside that section."),
    "ignored-file": (
        Severity.WARNING,
        "An annotation in a file that systemd does not read because of its name.",
    ),
    "unknown-key": (Severity.ERROR, "A key that [X-Synod] does not have."),
    "unknown-node": (Severity.WARNING, "A node name that belongs to no member of the cluster."),
    "missing-program": (Severity.WARNING, "The program of HealthCheck= cannot be executed on this node."),
    "no-network": (Severity.WARNING, "No interface of this node is in the network of an Address=."),
    "unknown-network": (Severity.WARNING, "No node that may run a unit is in the network of its Address=."),
    "unsupported-key": (
        Severity.ERROR,
        "A dependency of systemd's [Unit] section that is not supported across nodes.",
    ),
    "bad-value": (Severity.ERROR, "The value is not valid for the key."),
    "too-large": (Severity.ERROR, "The annotation as a whole exceeds a limit."),
    "over-limit": (Severity.WARNING, "More units, addresses or dependencies than a cluster may have."),
    "internal": (Severity.ERROR, "A defect of Synod keeps it from reading or checking the unit."),
    "type-wide": (
        Severity.ERROR,
        "[X-Synod] in a drop-in for all units of a type, such as service.d/: ignored.",
    ),
    "own-unit": (Severity.ERROR, "[X-Synod] on, or a dependency on, one of Synod's own units."),
    "unit-type": (Severity.ERROR, "[X-Synod] on a unit that cannot be started, such as a .device."),
    "name-too-long": (Severity.ERROR, "The unit name is too long for the names of its helper units."),
    "no-fragment": (Severity.WARNING, "Annotated by a drop-in only: this node has no such unit file."),
    "self-dependency": (Severity.ERROR, "A unit names itself in a dependency or placement setting."),
    "contradiction": (
        Severity.ERROR,
        "Settings that contradict each other, such as ColocateWith= and SeparateFrom= of the same unit.",
    ),
    "overlap": (
        Severity.ERROR,
        "AllowOverlap=yes with a mount or a role, in a group with exclusive units, or with a contrary key.",
    ),
    "needs-quorum": (
        Severity.WARNING,
        "A floating unit needs a per-node unit that needs a quorum to start.",
    ),
    "disjoint-nodes": (Severity.ERROR, "ColocateWith= a unit that may run on none of this unit's nodes."),
    "too-few-nodes": (
        Severity.WARNING,
        "The placement settings allow fewer nodes than Instances= requires.",
    ),
    "no-effect": (
        Severity.WARNING,
        "A setting without effect, such as Prefer= for a node that Nodes= excludes.",
    ),
    "cycle": (
        Severity.ERROR,
        "Annotated units wait for each other in a cycle.",
    ),
    "wait-cycle": (
        Severity.WARNING,
        "Units would wait for each other for ever if they were started together.",
    ),
    "local-cycle": (
        Severity.WARNING,
        "An ordering cycle passes through an unannotated unit; systemd breaks it by dropping a job.",
    ),
    "stop-cycle": (Severity.WARNING, "Other dependencies impose the opposite of the order of StopAfter=."),
    "kill-mode": (
        Severity.ERROR,
        "KillMode=process or none on an exclusive unit: processes may outlive a stop.",
    ),
    "send-sigkill": (
        Severity.WARNING,
        "SendSIGKILL=no on an exclusive unit: if its stop hangs, no other node takes over.",
    ),
    "endless-stop": (
        Severity.WARNING,
        "An exclusive service has no stop timeout: if its stop hangs, no other node takes over.",
    ),
    "slow-stop": (
        Severity.WARNING,
        "TimeoutStopSec= of an exclusive service is longer than a node without the quorum can wait.",
    ),
    "no-stop-timeout": (
        Severity.INFO,
        "An exclusive service without TimeoutStopSec=: if its stop hangs, other nodes wait for 90 seconds.",
    ),
    "fstab-auto": (
        Severity.ERROR,
        "An exclusive unit from /etc/fstab lacks noauto, so mount -a or swapon -a bypasses its gate.",
    ),
    "nfs-locks": (
        Severity.ERROR,
        "An exclusive nfs-server.service whose clients lose their locks when it moves.",
    ),
    "shared-disk": (
        Severity.ERROR,
        "Several nodes would mount a file system for a single kernel from a disk that they share.",
    ),
    "maybe-shared-disk": (
        Severity.WARNING,
        "Several nodes would mount a local file system from a disk that they may share.",
    ),
    "refuse-manual": (
        Severity.ERROR,
        "RefuseManualStart= or RefuseManualStop=: the agent's own jobs are refused.",
    ),
    "gate-removed": (Severity.ERROR, "A drop-in that removes the generated start conditions."),
    "not-gated": (
        Severity.ERROR,
        "[X-Synod] in the output of a generator that synod-generator cannot read.",
    ),
    "not-a-part": (
        Severity.WARNING,
        "An exclusive umbrella unit pulls in a service that is neither annotated nor a part of it.",
    ),
    "accept-socket": (
        Severity.ERROR,
        "An annotated template that a socket with Accept=yes starts per connection.",
    ),
    "apart-from-trigger": (
        Severity.WARNING,
        "An annotated socket or path whose unit may be placed on another node.",
    ),
    "idle-trigger": (
        Severity.WARNING,
        "An enabled socket or path without annotation cannot start its exclusive unit.",
    ),
    "not-enabled": (
        Severity.WARNING,
        "A managed service is not enabled, so an upgrade of its package can leave it stopped.",
    ),
    "bad-resource": (Severity.ERROR, "An OCF resource has an invalid [X-OCF] section, or has Restart=."),
    "destructive-agent": (Severity.ERROR, "An OCF resource agent would wipe its data without Pacemaker."),
    "unsupported-agent": (Severity.WARNING, "An OCF resource agent needs Pacemaker or corosync."),
    "resource-agent": (Severity.WARNING, "An OCF resource agent is not installed, or gives no metadata."),
    "resource-parameter": (Severity.WARNING, "An OCF parameter is unknown, missing, or of the wrong type."),
    "resource-roles": (Severity.WARNING, "An OCF resource agent has roles, but is never promoted."),
    "exposed-secret": (Severity.WARNING, "All users can read a setting that may contain a password."),
    "drbd-handlers": (Severity.ERROR, "A DRBD resource lacks the settings that prevent lost writes."),
    "bad-fence-device": (Severity.ERROR, "A fence device has an error, or could give a false proof."),
    "doubtful-fence-device": (Severity.WARNING, "A device has an ignored line, or cannot be checked."),
    "auxiliary-fence-device": (Severity.INFO, "A fence device does not replace the watchdog of its nodes."),
    "binds-to-without-after": (Severity.WARNING, "BindsTo= has no matching After=."),
    "requires-without-after": (Severity.INFO, "Requires= or Requisite= has no matching After=."),
    "local-requires": (
        Severity.WARNING,
        "A local Requires= or Requisite= on an annotated unit is satisfied even where that unit is skipped.",
    ),
    "local-dependency": (
        Severity.WARNING,
        "After=, Before=, BindsTo= or PartOf= in [Unit] between units that may be on different nodes.",
    ),
    "only-elsewhere": (
        Severity.WARNING,
        "A dependency in [Unit] on a unit that only other nodes have, or may run.",
    ),
    "unannotated-dependency": (
        Severity.WARNING,
        "A dependency on a unit that the cluster does not manage here.",
    ),
    "oneshot-provider": (
        Severity.WARNING,
        "A Type=oneshot unit without RemainAfterExit=yes does not stay active, but a dependent is bound "
        "to it. Or it has Instances=all and is required: the cluster cannot know if it has finished.",
    ),
    "no-readiness": (Severity.INFO, "A unit is ordered after a service whose Type= signals no readiness."),
    "stop-when-unneeded": (
        Severity.WARNING,
        "StopWhenUnneeded= in [Unit]: systemd does not see the units of other nodes that need it.",
    ),
}
"""Code -> (usual severity, meaning)."""


def finding(
    code: str, message: str, *, file: str = "", line: int = 0, unit: str = "", hint: str = ""
) -> Finding:
    """Return a finding with the severity from ``CODES``. An unlisted code is a bug, and raises KeyError."""
    severity = CODES[code][0]
    return Finding(code=code, severity=severity, file=file, line=line, unit=unit, message=message, hint=hint)
