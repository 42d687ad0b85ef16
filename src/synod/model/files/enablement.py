# SPDX-License-Identifier: LGPL-2.1-or-later
"""The drop-in by which ``synodctl enable`` and ``disable`` reach every node.

The links of ``systemctl enable`` depend on each node's unit file, so the cluster distributes the request
instead. A node carries it out whenever the drop-in is pending (store.py): at once, after its absence, or
when it joins. A later ``systemctl disable`` on that node is not undone.

The links stay systemd's own, because Debian's maintainer scripts read them.
"""

from collections.abc import Iterator
from typing import Final

from synod.base.ids import UnitName
from synod.model.files.store import Files

_SUFFIX: Final = ".d/synod-enablement.conf"
_CONTENTS: Final = {
    True: b"# Written by synodctl enable. A node enables the unit when it installs this file.\n",
    False: b"# Written by synodctl disable. A node disables the unit when it installs this file.\n",
}
"""These bytes are a format: the log and backups keep them."""


def dropin(unit: str, *, is_enabled: bool) -> Files:
    """Return the file that makes each node enable or disable a unit."""
    return {unit + _SUFFIX: _CONTENTS[is_enabled]}


def requests_in(files: Files) -> Iterator[tuple[UnitName, bool]]:
    """Yield each unit for which there is a dropin() among the files, and whether it is to be enabled."""
    for name, content in files.items():
        if name.endswith(_SUFFIX) and content in _CONTENTS.values():
            yield UnitName(name.removesuffix(_SUFFIX)), content == _CONTENTS[True]
