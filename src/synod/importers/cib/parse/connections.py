# SPDX-License-Identifier: LGPL-2.1-or-later
"""Connection resources of remote and guest nodes: recognizes them, and creates the implicit ones."""

from synod.importers.cib.parse.document import Element


def is_connection(element: Element) -> bool:
    """Return whether a primitive connects a remote node."""
    get = element.get
    return (get("class"), get("provider"), get("type")) == ("ocf", "pacemaker", "remote")


def connection(
    name: str, launcher: str, meta: dict[str, str | None], address: str | None, port: str | None
) -> Element:
    """Create the implicit connection resource of a guest node."""
    words = {"internal_rsc": "true", "container": launcher, **meta}
    params = {"addr": address, "port": port}
    children = [
        Element(
            tag,
            {"id": f"{name}-{tag}"},
            [
                Element("nvpair", {"name": key, "value": value})
                for key, value in pairs.items()
                if value is not None
            ],
        )
        for tag, pairs in (("meta_attributes", words), ("instance_attributes", params))
    ]
    monitor = {"name": "monitor", "interval": "30s", "timeout": "30s", "id": f"{name}-monitor-30s"}
    operations = [Element("op", monitor)]
    if not name.startswith("#"):
        operations.append(Element("op", {"name": "start", "interval": "0", "timeout": "60s"}))
    children.append(Element("operations", {}, operations))
    agent = {"id": name, "class": "ocf", "provider": "pacemaker", "type": "remote"}
    return Element("primitive", agent, children)
