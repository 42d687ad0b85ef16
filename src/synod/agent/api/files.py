# SPDX-License-Identifier: LGPL-2.1-or-later
"""The methods for distributed files: ``set-files`` changes them, and ``files`` queries them.

Contents are in base64, because a unit file need not be valid UTF-8.
"""

from base64 import b64decode, b64encode
from collections.abc import Set

from synod.agent.api.calls import Call, Pending, serves
from synod.api import methods
from synod.api.parameters import FilesParams, NoParams, SetFilesParams
from synod.api.replies import FileProgress, Files
from synod.base.errors import UsageError
from synod.config.secrets import require_no_password
from synod.engine.protocol.requests import Commit
from synod.model.commands import NodeState
from synod.model.files.names import stem_of
from synod.model.files.store import FileChange, FileStore, SetFiles, change_problem
from synod.model.rows import NodeRow


@serves(methods.DAEMON_RELOAD)
async def daemon_reload(call: Call, _: NoParams) -> None:
    """Put the files that synodctl has changed on this node into force."""
    call.agent.require_member()
    await call.agent.daemon_reload()


@serves(methods.SET_FILES)
async def set_files(call: Call, params: SetFilesParams) -> Pending[None]:
    """Store or remove files. Raises UsageError for invalid input, and RefusedError for a password."""
    if not (given := params["files"]):
        raise UsageError("'files' is missing")
    try:
        files = {name: None if one is None else b64decode(one, validate=True) for name, one in given.items()}
    except ValueError:
        raise UsageError("the content of a file is not in base64") from None
    if problem := change_problem(files):
        raise UsageError(problem)
    for name, data in files.items():
        require_no_password(data or b"", name)
    changes = tuple(FileChange(name=name, content=data) for name, data in files.items())
    return call.submit(Commit(command=SetFiles(changes=changes)))


@serves(methods.FILES)
async def query(call: Call, params: FilesParams) -> Files:
    """Return the stored files with the given ``names`` or ``stems``, and which version each node has."""
    state = call.member.node.state
    store, rows = state.files, sorted(state.nodes.items())
    names, stems = set(params.get("names", ())), set(params.get("stems", ()))
    names |= {name for name in store.contents if stem_of(name) in stems}
    return {
        "contents": {name: b64encode(one).decode() for name, one in store.contents.items() if name in names},
        "nodes": [progress(store, row, names) for _, row in rows if row.is_worker],
    }


def progress(store: FileStore, row: NodeRow, names: Set[str]) -> FileProgress:
    """Return a node's ``node``, ``files``, ``state`` and ``reason``, as described in synodctl(1), apply."""
    known = store.on(row.name)
    report, is_pending = known.report, not names.isdisjoint(known.pending)
    differing = ", ".join(name for name in report.differing if name in names)
    if is_pending and row.state is not NodeState.ONLINE:
        files = "old" if row.since < known.since else "unknown"
        state, reason = "absent", "it gets the files when it is online again"
    elif is_pending and store.is_due(row.name):
        files, state, reason = "unknown", "installing", "it has not reported yet"
    elif is_pending and report.error:
        files, state, reason = "old" if differing else "unknown", "failed", report.error
    elif masked := ", ".join(name for name in known.masked if name in names):
        files, state, reason = "old", "failed", f"it masks {masked}, and has installed any other files"
    elif differing and report.is_refusing:
        files, state, reason = "old", "refused", f"it has AcceptFiles=no; change {differing} there"
    elif differing:
        files, state, reason = "other", "modified", f"{differing} was changed on that node"
    else:
        files, state, reason = "new", "installed", ""
    return {"node": row.name, "files": files, "state": state, "reason": reason}
