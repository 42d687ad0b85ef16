# SPDX-License-Identifier: LGPL-2.1-or-later
"""Errors, classified by their cause and by the certainty of the outcome.

A *definite* error means that the operation did not and will not happen. An *indefinite* error means that the
operation may have happened or may happen later. Its outcome is reported as unknown, never as failed.
"""

from typing import ClassVar, Final

from synod.base.exits import ExitStatus


class SynodError(Exception):
    """The base class of all errors that a user may see.

    The text is a single line that states the problem, the affected object and the remedy.
    """

    exit_status: ClassVar[ExitStatus] = ExitStatus.FAILURE
    is_definite: ClassVar[bool] = True


class UsageError(SynodError):
    """The caller's request is invalid."""

    exit_status = ExitStatus.USAGE


class ConfigError(SynodError):
    """A configuration file has invalid content. The text begins with ``file:line``."""

    exit_status = ExitStatus.NOT_CONFIGURED


class NotConfiguredError(SynodError):
    """This node is not a member of a cluster."""

    exit_status = ExitStatus.NOT_CONFIGURED


class NoSuchObjectError(SynodError):
    """No unit or node of that name is known to the cluster."""

    exit_status = ExitStatus.NO_SUCH_UNIT


class RefusedError(SynodError):
    """The request was refused, for the reason in the text. The error is definite."""

    exit_status = ExitStatus.REFUSED


class NotPermittedError(RefusedError):
    """The caller lacks the required privilege."""

    exit_status = ExitStatus.NO_PRIVILEGE


class NotQuorateError(RefusedError):
    """The change was refused because there is no quorum. The error is definite."""

    exit_status = ExitStatus.NOT_QUORATE


class StalePlanError(RefusedError):
    """The plan is outdated: applying it now would have another result. The error is definite."""

    exit_status = ExitStatus.STALE_PLAN


class UnsatisfiableError(RefusedError):
    """No placement meets the constraints."""

    exit_status = ExitStatus.UNSATISFIABLE


class NoAgentError(SynodError):
    """The agent of this node does not answer."""

    exit_status = ExitStatus.NO_AGENT


class IndefiniteError(SynodError):
    """The outcome is unknown: the operation may have happened, or may happen later."""

    exit_status = ExitStatus.OUTCOME_UNKNOWN
    is_definite = False


class TimedOutError(IndefiniteError):
    """No reply arrived before the timeout. The outcome is unknown."""

    exit_status = ExitStatus.TIMEOUT


class StorageError(SynodError):
    """A durable write failed, because the disk is full or broken. The caller must not rely on the data."""


class LostError(StorageError):
    """This node's persistent data is missing, is damaged or belongs to another node. A retry cannot help."""


class UnknownVersionError(LostError):
    """A stored file is intact, but has a format, a field or a value that this version does not know.

    The file must stay as it is. It is *damaged* only if a checksum or its syntax shows that.
    """

    def __init__(self, file: object, detail: object) -> None:
        super().__init__(
            f"'{file}' is of an unknown version, probably a newer one ({detail}); "
            "it is left as it is; install the version of Synod that wrote it"
        )


class CopyError(LostError):
    """Another machine is the member whose keys this machine has (docs/safety.md, 4.7)."""


class SupersededError(LostError):
    """The cluster was recovered without this node (docs/safety.md, 4.15)."""


class ReplicaError(SynodError):
    """This node cannot follow the log beyond some entry. Another version of Synod may be able to."""


class DivergedError(ReplicaError):
    """This node's copy of the replicated state differs from that of the majority."""


class PeerError(SynodError):
    """A peer violated the protocol. The code that handles the connection catches this error."""


_BY_STATUS: Final[dict[int, type[SynodError]]] = {
    kind.exit_status: kind
    for kind in (
        SynodError,
        UsageError,
        NotPermittedError,
        NoSuchObjectError,
        NotConfiguredError,
        NoAgentError,
        NotQuorateError,
        UnsatisfiableError,
        RefusedError,
        IndefiniteError,
        TimedOutError,
    )
}


def from_status(status: int, text: str, default: type[SynodError] = SynodError) -> SynodError:
    """Return the exception for the exit status in the reply of an agent; ``default`` if it has no class."""
    return _BY_STATUS.get(status, default)(text)
