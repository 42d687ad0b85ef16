# SPDX-License-Identifier: LGPL-2.1-or-later
"""The message IDs of the journal records that an administrator needs to find.

Each ID has an entry in synod.catalog that explains what happened, why it matters and what to do
(journalctl(1), --catalog). A test checks that both files list the same IDs. The IDs are random and never
change; a message whose meaning changes gets a new ID. Source: systemd's CATALOG.
"""

from enum import StrEnum
from typing import Final

# Values of PRIORITY= in a journal record. Source: syslog(3).
PRIORITY_ERROR: Final = 3
PRIORITY_WARNING: Final = 4
PRIORITY_NOTICE: Final = 5
PRIORITY_INFO: Final = 6

STREAM_PEER: Final = "SYNOD_STREAM_PEER"
"""The field with the peer whose stream is lost, or is back. ``synodctl plot`` reads it."""
STREAM_SILENCE: Final = "SYNOD_SILENCE_USEC"
"""The field with the time since the last data arrived. Only the record of a loss has it."""


class MessageId(StrEnum):
    """The MESSAGE_ID= of each kind of event.

    A member's docstring lists the SYNOD_ fields that its catalog entry uses. Every sender must set them.
    """

    NODE_LOST = "2393d78af06f47df8dbb63c489c0fd81"
    NODE_LOSS_COMMITTED = "e5a1c8f3264b4d7d9f60b2a47c19d83e"
    NODE_FENCED = "4f2967a2c59a4ac3a0ccdfd3df9f4d89"
    FENCING_REQUESTED = "4e2efae37d6f4a12a319ba771851a3d8"
    NODE_COPIED = "c07a5be1d3f94c2b8a61e49d70b3f582"
    NODE_SUPERSEDED = "9b3e71c4a05d4f86b2d7e8146c5fa039"
    FENCING_FAILED = "dfda43f03827458cac001b7ab98d0464"
    DATAGRAMS_BLOCKED = "96b4dc5c9ef447e0927965061676178b"
    """SYNOD_PEER="""
    QUORUM_LOST = "33c15b41bdba4f4cbc3821d742d40bd8"
    QUORUM_REGAINED = "e8b2376817534c58b8122ac4f30640f7"
    PARENT_CHANGED = "3fa8d61c7e2b4905b4c1e97d08a65f23"
    CHILD_STALLED = "d25c90b7a14e4f68a7e3605bc9f1d842"
    TENURE_CHANGED = "a65e89c053134877a451921016c2d4ff"
    REGISTRY_UNREADABLE = "e7569c7f33ea4a4e90fc70e70577e774"
    VOTER_REPLACED = "6e1a85d8858a4a3da870203677775139"
    VOTERS_REDUCED = "a6d656fc1e274cfb9911a22cb7e80ebf"
    LEASE_LOST = "8a46f3cd65ab4b2495f25f3a0c65c765"
    TICKET_LAPSED = "5d1c7be04f9a4e6fa3c82b7719e0d4a6"
    STOP_OVERDUE = "6e0b52f7d8a341c9b1e47a3c95d0f268"
    LOCK_REVOKED = "4a7c0e93b5d2486f91c6e08d3f27ab54"
    WATCHDOG_MISSING = "c1d7e0a94b6f4e52a3f8905d27be6c14"
    MANAGER_UNRESPONSIVE = "7b3e9d52c6a8410fb1d4e07a95c2f386"
    UNIT_STARTED = "31c137906d0943eba862ccb4b465a782"
    UNIT_STOPPED = "ac7f1f416da34601b27c0c52d9a031ec"
    UNIT_UNHEALTHY = "5e9c27d1b04a4f6e8d35a7c1f2906b4d"
    UNIT_HAS_DATA = "7d3b60e59a1c4f82b4e7c05a92d8f361"
    NODE_CHECKED = "c4a81f6e03d7452b9e60b2d58f17a39c"
    UNIT_REFUSED = "22700b2cbcc14ee0996da078a32c025c"
    JOB_REFUSED = "b7d3f1a05c8e4e27a94d6c02e18f5b73"
    UNIT_RUNS_ELSEWHERE = "acd1cb9371bb41ea86890a379202c826"
    UNIT_PLACEMENT = "18e01f4f060f4d848d07244556576887"
    RUN_MISSED = "7c41e9a25b8d4f03a6d2c0b97e35f814"
    UNIT_CONFLICT = "b6b6f999b66643c4b3748013287c98c4"
    ROGUE_COPY = "16ec8eb0052e4a6098140f5d3605008a"
    FORGED_FILE = "f4e4b5e017464eb494e627e3f1e95bb3"
    MESSAGE_REFUSED = "8358497efc4b40eaac0d95621cd8eb69"
    TRIGGER_STOPPED = "6a34e0fad95447ffb163d88802e35ea9"
    """SYNOD_REASON="""
    BARRIER_TIMED_OUT = "b5beb0b06da24eb7956bc7d9cba3491c"
    INHIBITOR_TIMED_OUT = "fc169287d9bf4053aaa2be9a622a8f93"
    STOP_FAILED = "4be84784ac974fa5be755c89d229b4ec"
    STOP_CONFIRMED = "7c2e9a41d6b84f03a5e1b8c6093fd752"
    STORAGE_FAILED = "efd810bc5d494344a9fdef37a360a80b"
    ETCD_REFUSED = "8c1b6f42e7d94a35b0f3c95a2d7e6410"
    MEMORY_LOST = "138b3b80431b4b32a8152416876bb92f"
    DEGRADED = "5d1f0a7c3be94c6e8a42d97b61c0e3f5"
    AGENT_FAILED = "a93c6e21f7d84b0fb5e80c4d2a7f1968"
    LOW_SPACE = "0e7b54c9d2a6413f9c18f3a6b8d5e247"
    GENERATOR_PROBLEM = "2f5901fc6fd94197af90b53f466fc008"
    FALLBACK_REPAIRED = "b038164f664d4e2aabfd9d0b1206a73c"
    REQUEST_LOCAL_ONLY = "216caafc41364ff685044a8674dfc5e5"
    REQUEST_DROPPED = "7e32e624d1f64f55b3c0b9df26d7a949"
    STATE_DIFFERS = "c41f6d0b8a7e4f53b92e5d17a60c38f4"
    SPEC_DIFFERS = "7b4d589ed207460b9899dac0c13097ad"
    DEFECT_CONFINED = "3c8f5a17e9b24d60a7d1f48b26c0e953"
