# SPDX-License-Identifier: LGPL-2.1-or-later
"""Sites of one node, each with a root directory, a CA and a replicated state behind a scripted agent."""

import os
import socket
from base64 import b64decode, b64encode
from collections.abc import Mapping
from typing import Any

from synod.agent.api.files import progress
from synod.agent.sites.pushes import request
from synod.base.errors import RefusedError, SynodError
from synod.base.ids import NodeName, UnitName
from synod.cli.common.options import Session
from synod.cli.verbs.sites.push_receiver import receive
from synod.config.dropins import scan
from synod.config.load import load_unit
from synod.config.specifiers import Host
from synod.host import unit_files
from synod.host.paths import Paths
from synod.model.commands import Command, InitCluster, NodeState, ReportSpecs, SetNode, SpecReport
from synod.model.files.store import FileChange, ReportFiles, SetFiles
from synod.model.snapshot import encode_state
from synod.model.state import ClusterState
from synod.net.authority import create_authority
from synod.net.keys import save_authority_key
from synod.planner.whatif.dry_run import say, settle
from tests.cli.scripted_agent import ScriptedAgent, final


class OneNodeSite:
    """Applies commands at once, and installs and reports files as the agent would."""

    def __init__(self, name: str, paths: Paths, sites: Mapping[str, "OneNodeSite"]) -> None:
        self.name, self.paths, self.sites = name, paths, sites
        self.node, self.state, self.authority = NodeName(f"{name}1"), ClusterState(), create_authority(name)
        self.sent: list[bytes] = []
        for directory in paths.runtime, paths.keys, paths.local_units:
            directory.mkdir(parents=True)
        save_authority_key(paths.keys, self.authority)
        self.commit(
            InitCluster(cluster=name, cluster_id="i", node=self.node, address="a", port=1, fingerprint="f")
        )
        self.commit(SetNode(node=self.node, state=NodeState.ONLINE, boot="1"))
        self.agent = ScriptedAgent(paths.agent_socket, [self._answer])

    def commit(self, command: Command) -> None:
        if refusal := say(self.state, command).refusal:
            raise RefusedError(refusal)
        store = self.state.files
        if store.is_due(self.node):
            unit_files.replace(self.paths, {n: store.contents.get(n) for n in store.on(self.node).pending})
            index = scan(self.paths.root)
            for name in sorted(one for one in {*index.unit_names(), *self.state.rows} if "@." not in one):
                found = load_unit(index, name, Host()).annotation
                report = SpecReport(unit=UnitName(name), spec=found.spec if found else None)
                say(self.state, ReportSpecs(node=self.node, reports=(report,)))
            say(self.state, ReportFiles(node=self.node, revision=store.revision))
        settle(self.state)

    def apply(self, files: Mapping[str, str | None]) -> None:
        contents = {name: None if text is None else text.encode() for name, text in files.items()}
        self.commit(SetFiles(changes=tuple(FileChange(name=n, content=c) for n, c in contents.items())))

    def files(self) -> dict[str, str]:
        """The files on the disk, by the name under which they are distributed."""
        tops = self.paths.local_units, self.paths.configuration
        return {str(p.relative_to(t)): p.read_text() for t in tops for p in t.rglob("*") if p.is_file()}

    def enter(self) -> None:
        os.environ["SYNOD_ROOT"] = str(self.paths.root)

    def receive(self, publisher: str, data: bytes) -> object:
        self.enter()
        try:
            return receive(Session(), publisher, data)
        finally:
            self.sites[publisher].enter()

    def _answer(self, connection: socket.socket) -> None:
        heard: Any = self.agent.heard[-1]
        try:
            connection.sendall(final(data=self._serve(heard["method"], heard["params"])))
        except SynodError as error:
            connection.sendall(final(error.exit_status, str(error)))

    def _serve(self, method: str, params: Any) -> object:
        store = self.state.files
        if method == "state":
            return {"node": self.node, "image": b64encode(encode_state(self.state)).decode(), "active": []}
        if method == "files":
            nodes = [progress(store, self.state.nodes[self.node], set(params["names"]))]
            contents = {name: b64encode(one).decode() for name, one in store.contents.items()}
            return {"contents": contents, "nodes": nodes}
        if method == "push-send":
            self.sent.append(b64decode(params["data"]))
            return self.sites[params["site"]].receive(self.name, self.sent[-1])
        self.commit(request(params["data"]).command)
        return None
