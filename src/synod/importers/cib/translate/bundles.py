# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates a bundle that only runs a container to a resource with the agent docker or podman.

Pacemaker uses the same agents for the containers. Source: "Bundles" in Pacemaker Explained, and bundle.c.
"""

from collections.abc import Iterator
from dataclasses import replace

from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.resources import Configured


def obstacle(bundle: Element) -> str:
    """Return why the replicas of a bundle cannot be the instances of one unit, or ""."""
    if bundle.first("primitive") is not None:
        return "Synod runs no resource agent inside a container"
    if any(one.get("ip-range-start") or one.get("source-dir-root") for one in bundle.walk()):
        return "each replica has its own address or directory"
    if any(one.get("replicas-per-host") not in (None, "1") for one in bundle.walk()):
        return "a node runs several replicas"
    return ""


def container(loaded: Loaded, bundle: Configured) -> Configured:
    """Return a primitive with the name of a bundle that has no obstacle."""
    first = loaded.inventory.all[bundle.facts.replicas[0].container.id]
    launcher = next(bundle.element.all("docker", "podman"))
    parameters = {
        "image": launcher.get("image"),
        "allow_pull": "true",
        "monitor_cmd": "/bin/true",
        "run_opts": " ".join(filter(None, _options(bundle.element, launcher))),
        "run_cmd": launcher.get("run-command"),
    }
    pairs = [Element("nvpair", {"name": name, "value": text}) for name, text in parameters.items() if text]
    attributes = first.element.attributes | {"id": bundle.facts.id}
    element = Element("primitive", attributes, [Element("instance_attributes", {}, pairs)], launcher.line)
    one = Configured(element, replace(first.facts, name=bundle.facts.id), bundle)
    one.meta, one.timeout_msec = first.meta, first.timeout_msec
    one.operations = [Element("op", {"name": "monitor", "interval": "60s"})]
    return one


def _options(bundle: Element, launcher: Element) -> Iterator[str | None]:
    if launcher.tag == "docker":
        yield "--restart=no"
    if network := launcher.get("network"):
        yield f"--net={network}"
    for one in bundle.walk():
        if one.tag == "storage-mapping" and one.get("source-dir") and one.get("target-dir"):
            yield "-v " + ":".join(filter(None, map(one.get, ("source-dir", "target-dir", "options"))))
        elif one.tag == "port-mapping" and network != "host":
            port = one.get("port") or one.get("range")
            yield port and f"-p {port}:{one.get('internal-port') or port}"
    yield launcher.get("options")
