# SPDX-License-Identifier: LGPL-2.1-or-later
"""An in-memory model of the etcd features that the log uses.

These are revisions, transactions, leases, compaction and history. The model speaks the protocol of etcd's
JSON gateway. test_model.py compares each of its replies with the reply of a real etcd.
"""

import bisect
from base64 import b64decode, b64encode
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from synod.log.protocol.events import Outcome

Json = dict[str, Any]
Said = tuple[Outcome, Json]

SEC = 1_000_000
LEASE_SEC_MIN = 2
NO_SPACE = "etcdserver: mvcc: database space exceeded"
NO_USER = "etcdserver: user name is empty"


class RefusedError(Exception):
    """etcd's own words."""


@dataclass(frozen=True)
class Version:
    """A name from one revision on; ``version`` 0: deleted."""

    revision: int
    created: int = 0
    version: int = 0
    value: str = ""
    lease: int = 0

    def pair(self, name: str) -> Json:
        fields = {
            "key": name,
            "create_revision": str(self.created) if self.created else "",
            "mod_revision": str(self.revision),
            "version": str(self.version) if self.version else "",
            "value": self.value,
            "lease": str(self.lease) if self.lease else "",
        }
        return {key: value for key, value in fields.items() if value}


class Etcd:
    """The whole cluster: what one of its members can say when it has a majority."""

    def __init__(self) -> None:
        self.revision = 1
        self.compacted = 0
        self.now = 0
        self.is_full = False
        """Whether the alarm NOSPACE is active."""
        self.wants_user = False
        """Whether authentication is enabled."""
        self.events: list[tuple[int, list[Json]]] = []
        """All that was ever done, by revision."""
        self._names: dict[bytes, list[Version]] = {}
        self._leases: dict[int, tuple[int, int]] = {}  # id -> (seconds, when it ends)
        self._lease = 100
        self._step: list[Json] = []  # events of the transaction under way

    def ask(self, path: str, body: Json) -> Said:
        """Answer a question other than a watch."""
        calls = {
            "kv/txn": self._txn,
            "kv/compaction": self._compact,
            "lease/grant": self._grant,
            "lease/keepalive": self._keep_alive,
        }
        operations = (*body.get("success", ()), *body.get("failure", ()))
        if self.is_full and (path == "lease/grant" or any("request_put" in one for one in operations)):
            return Outcome.UNKNOWN, {"message": NO_SPACE, "code": 8}
        if self.wants_user and path == "kv/txn":
            return Outcome.REFUSED, {"message": NO_USER, "code": 3}
        try:
            answer = calls[path](body)
        except RefusedError as error:
            return Outcome.REFUSED, {"message": f"etcdserver: {error}", "code": 11}
        return Outcome.DONE, {"header": {"revision": str(self.revision)}} | answer

    # Time

    def pass_time(self, now: int) -> None:
        """End the leases that are over, and what was written under them."""
        self.now = now
        for lease in [lease for lease, (_, end) in self._leases.items() if end <= now]:
            del self._leases[lease]
            names = [name for name in self._names if self._at(name).lease == lease]
            self._commit([name for name in names if self._at(name).version])

    def extend_leases(self) -> None:
        """Begin them anew, as a new leader of etcd does."""
        self._leases = {lease: (ttl, self.now + ttl * SEC) for lease, (ttl, _) in self._leases.items()}

    def _commit(self, deleted: list[bytes]) -> None:
        for name in deleted:
            self._delete(name)
        self._end_step()

    def _end_step(self) -> None:
        if self._step:
            self.revision += 1
            self.events.append((self.revision, self._step))
            self._step = []

    # Transactions

    def _txn(self, body: Json) -> Json:
        self._check_names(self._writes(body))
        answer = self._apply(body)
        self._end_step()
        return answer

    def _apply(self, body: Json) -> Json:
        succeeded = all(self._holds(one) for one in body.get("compare", []))
        operations = body.get("success" if succeeded else "failure", [])
        answer: Json = {"succeeded": True} if succeeded else {}
        responses = [self._operate(*next(iter(operation.items()))) for operation in operations]
        return answer | ({"responses": responses} if responses else {})

    def _writes(self, body: Json) -> Iterator[bytes]:
        for operation in body.get("success", []):
            if "request_put" in operation:
                yield b64decode(operation["request_put"]["key"])

    @staticmethod
    def _check_names(names: Iterator[bytes]) -> None:
        found = list(names)
        if len(set(found)) != len(found):
            raise RefusedError("duplicate key given in txn request")

    def _operate(self, kind: str, body: Json) -> Json:
        match kind:
            case "request_range":
                return {"response_range": self._range(body)}
            case "request_put":
                self._put(body)
                return {"response_put": {}}
            case "request_delete_range":
                names = [name for name in self._span(body) if self._at(name).version]
                for name in names:
                    self._delete(name)
                return {"response_delete_range": {"deleted": str(len(names))} if names else {}}
            case "request_txn":
                return {"response_txn": self._apply(body)}
        raise AssertionError(kind)

    def _holds(self, body: Json) -> bool:
        field = {"CREATE": "create_revision", "MOD": "mod_revision"}[body["target"]]
        wanted = int(body[field])
        found = [self._at(name) for name in self._span(body)]
        versions = [one for one in found if one.version] or [Version(0)]
        numbers = [one.created if body["target"] == "CREATE" else one.revision for one in versions]
        return all(number == wanted if body["result"] == "EQUAL" else number < wanted for number in numbers)

    def _put(self, body: Json) -> None:
        name = b64decode(body["key"])
        old, lease = self._at(name), int(body.get("lease", "0"))
        if body.get("ignore_lease"):
            if not old.version:
                raise RefusedError("key not found")
            lease = old.lease
        if lease and lease not in self._leases:
            raise RefusedError("requested lease not found")
        revision = self.revision + 1
        new = Version(
            revision, old.created if old.version else revision, old.version + 1, body.get("value", ""), lease
        )
        self._names.setdefault(name, []).append(new)
        self._step.append({"kv": new.pair(body["key"])})

    def _delete(self, name: bytes) -> None:
        gone = Version(self.revision + 1)
        self._names[name].append(gone)
        self._step.append({"type": "DELETE", "kv": gone.pair(b64encode(name).decode())})

    # Reads

    def _range(self, body: Json) -> Json:
        revision = int(body.get("revision", "0"))
        if revision and revision < self.compacted:
            raise RefusedError("mvcc: required revision has been compacted")
        if revision > self.revision:
            raise RefusedError("mvcc: required revision is a future revision")
        found = [(name, self._at(name, revision)) for name in self._span(body)]
        pairs = [one.pair(b64encode(name).decode()) for name, one in found if one.version]
        limit = int(body.get("limit", "0")) or len(pairs)
        answer: Json = {"count": str(len(pairs)), "kvs": pairs[:limit]} if pairs else {}
        return answer | ({"more": True} if len(pairs) > limit else {})

    def _at(self, name: bytes, revision: int = 0) -> Version:
        versions = self._names.get(name, [])
        place = (
            bisect.bisect(versions, revision, key=lambda one: one.revision) if revision else len(versions)
        )
        return versions[place - 1] if place else Version(0)

    def _span(self, body: Json) -> list[bytes]:
        first, end = b64decode(body["key"]), b64decode(body.get("range_end", ""))
        return sorted(name for name in self._names if (first <= name < end if end else name == first))

    def see(self, body: Json, revision: int) -> list[Json]:
        """Return what a watch is told of everything after a revision."""
        first, end = b64decode(body["key"]), b64decode(body["range_end"])
        told = []
        for number, events in self.events[bisect.bisect(self.events, revision, key=lambda one: one[0]) :]:
            mine = [event for event in events if first <= b64decode(event["kv"]["key"]) < end]
            if mine:
                told.append({"header": {"revision": str(number)}, "events": mine})
        return told

    # The rest

    def _compact(self, body: Json) -> Json:
        revision = int(body["revision"])
        if revision <= self.compacted:
            raise RefusedError("mvcc: required revision has been compacted")
        if revision > self.revision:
            raise RefusedError("mvcc: required revision is a future revision")
        self.compacted = revision
        return {}

    def _grant(self, body: Json) -> Json:
        self._lease += 1
        ttl = max(int(body["TTL"]), LEASE_SEC_MIN)
        self._leases[self._lease] = (ttl, self.now + ttl * SEC)
        return {"ID": str(self._lease), "TTL": str(ttl)}

    def _keep_alive(self, body: Json) -> Json:
        lease = int(body["ID"])
        if lease not in self._leases:
            return {"ID": str(lease)}
        ttl = self._leases[lease][0]
        self._leases[lease] = (ttl, self.now + ttl * SEC)
        return {"ID": str(lease), "TTL": str(ttl)}
