# SPDX-License-Identifier: LGPL-2.1-or-later
"""The package cockpit-synod, in Chromium, behind the cockpit-ws of node3. Screenshots go to build/cockpit.

The browser runs on the lab's network, which has no route to any other.
"""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from pyroute2 import netns

from harness.cluster import NODES, Cluster, join_all
from synod.lab.state import OUTSIDE, namespace
from tests.nodes.cockpit.browser import ENTER, ESCAPE, NARROW, TAB, WIDE, Browser, chromium
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(image="services", package="cockpit-synod")]

PASSWORD = "only-in-the-lab"
SETUP = f"""set -e
useradd --create-home --shell /bin/bash --groups sudo alice
echo alice:{PASSWORD} | chpasswd
# Loading Cockpit's own pages in the background would only cost time.
echo '{{"preload": []}}' >/etc/cockpit/systemd.override.json
chmod 644 /etc/cockpit/systemd.override.json
systemctl start cockpit.socket
"""
ANNOTATIONS = {
    "backup.service": "Requisite=db.service\nAfter=db.service",
    "cache.service": "Instances=all",
    "db.service": "Nodes=node1 node2\nPrefer=node1:50",
    "web.service": "Nodes=node2\nBindsTo=db.service\nWants=cache.service\nAfter=db.service cache.service",
}
SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
RUNNING = ("db.service active node1", "web.service active node2")


@pytest.fixture(scope="module")
def nodes(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    cluster.ok("node3", "sh", "-c", SETUP)
    join_all(cluster, is_fast=False)
    cluster.place({unit: f"[X-Synod]\n{keys}\n{SERVICE}" for unit, keys in ANNOTATIONS.items()})
    return cluster


@pytest.fixture(scope="module")
def browser(nodes: Cluster) -> Iterator[Browser]:
    with ExitStack() as stack:
        netns.pushns(namespace(nodes.lab.name, OUTSIDE))
        stack.callback(netns.popns)
        yield stack.enter_context(chromium())


@pytest.fixture
def page(nodes: Cluster, browser: Browser) -> Iterator[Browser]:
    """The overview for an administrator, with db on node1 and web on node2."""
    nodes.repair()
    if nodes.states()["node1"] == "drained":
        nodes.request("node3", "undrain", node="node1")
    nodes.request("node3", "start", timeout=60, unit="web.service", wait=True)
    if nodes.show("db.service")["placed_on"] != ["node1"]:
        nodes.request("node3", "move", timeout=60, unit="db.service", node="node1", wait=True)
    if "Administrative access" not in browser.script("return top.document.body.textContent"):
        browser.log_in(nodes.lab.state.address("node3"), "alice", PASSWORD, is_administrator=True)
    browser.resize(*WIDE)
    browser.script("document.querySelectorAll('button.plain').forEach(e => e.click())")  # Cancel, Dismiss
    browser.go("/")
    browser.shows("#units", *RUNNING)
    yield browser
    assert browser.errors() == []


def operate(page: Browser, title: str, *plan: str) -> None:
    page.click(f"[aria-label='{title}']")
    page.shows("dialog", *plan)
    page.click("#confirm")
    page.shows("#jobs", f"{title}: done")


def test_the_views(page: Browser) -> None:
    page.shows("main", "Cluster test Healthy", "No problems", "node1 online voter")
    page.screenshot("overview")
    page.find("#units input").send_keys("inactive")
    page.wait(lambda: page.text("#units td:first-child") == "backup.service", "the filter applies")
    page.click("nav a[href='#/dependencies']")
    page.shows("#dependencies table", "web.service After= BindsTo= db.service")
    page.shows(".graph title", "db.service: active on node1")
    page.set_style("dark")
    page.screenshot("dependencies-dark")
    page.click(".graph a[href$='db.service']")
    page.shows("#why", "db.service runs on node1", "node3 ruled out -INFINITY not in Nodes=node1 node2")
    page.screenshot("unit-dark")
    page.set_style("light")
    page.go("/unit?name=<b>x")
    page.shows("main", "The cluster has no unit '<b>x'")


def test_a_graph_with_a_cycle_has_no_overlap(page: Browser) -> None:
    edges = [{"unit": unit, "other": other} for unit, other in ("ab", "bc", "ca", "ba", "dc", "xy", "zz")]
    script = """const { cells, routes } = (await import("./layout.js")).layOut(arguments[0]);
        return [cells.size, [...new Set(routes.flat())].map(cell => [cell.column, Math.floor(cell.row)])]"""
    count, cells = page.script(f"return (async () => {{ {script} }})()", edges)
    assert count == 7
    assert len(set(map(tuple, cells))) == len(cells) > count


def test_a_power_loss(page: Browser, nodes: Cluster) -> None:
    nodes.cut_power("node1")
    page.shows("main", "node1 lost", "db.service unknown node1 (last known)", "web.service inactive")
    page.screenshot("power-loss")
    assert page.text("#summary") != "Healthy"
    page.shows("main", "node1 fenced", "db.service active node2", "web.service active node2")
    assert nodes.active("db.service") == ["node2"]
    page.screenshot("takeover")
    page.click("#nodes a[href$='node1']")
    page.shows("#history", "Events of", "lost", "fenced")
    page.screenshot("history")
    page.go("/history?until=yesterday")
    page.shows("#history", "'yesterday' is not a valid time")
    page.go("/history?name=node9")
    page.shows("#history .notice", "node9")


def test_a_move_by_keyboard(page: Browser, nodes: Cluster) -> None:
    page.find("#units input").send_keys("db")
    page.wait(lambda: page.text("#units td:first-child") == "db.service", "the filter applies")
    page.press(TAB * 4)
    assert page.focus() == "Move db.service"
    page.press(ENTER)
    assert page.focus() == "Cancel"
    page.find("dialog select").send_keys("node3")
    page.shows("dialog", "may not run on 'node3'")
    page.find("#confirm[aria-disabled]")
    page.press(ESCAPE)
    page.press(ENTER)
    page.shows("dialog", "db.service move node1 node2", "web.service restart node2 node2")
    page.screenshot("plan")
    assert nodes.active("db.service") == ["node1"]
    page.find("dialog select").send_keys(TAB + ENTER)
    page.shows("main", "Move db.service: done", "db.service active node2")
    assert nodes.active("db.service") == ["node2"]
    assert page.focus() == "Move db.service"


def test_stop_start_and_drain(page: Browser, nodes: Cluster) -> None:
    operate(page, "Stop db.service", "db.service stop node1", "web.service stop node2")
    assert nodes.active("db.service") == nodes.active("web.service") == []
    operate(page, "Start web.service", "db.service start node1", "web.service start node2")
    assert nodes.active("web.service") == ["node2"]
    operate(page, "Drain node1", "db.service move node1 node2")
    assert nodes.active("db.service") == ["node2"]
    operate(page, "Undrain node1", "No unit will start, stop or move")
    assert nodes.states()["node1"] == "online"


def test_a_plan_that_changes_says_so(page: Browser, nodes: Cluster) -> None:
    page.click("[aria-label='Stop db.service']")
    page.shows("dialog", "web.service stop")
    nodes.stop("web.service")
    page.shows("dialog", "The plan has changed")
    assert "web.service" not in page.text("dialog")


def test_a_narrow_screen(page: Browser) -> None:
    overflow = "const e = document.querySelector(arguments[0]); return e.scrollWidth - e.clientWidth"
    page.resize(*NARROW)
    for address, card in ("/unit?name=db.service", "why"), ("/history", "history"), ("/", "units"):
        page.go(address)
        page.find(f"#{card} table")
        page.screenshot(f"narrow-{card}")
        assert page.script(overflow, "main") == 0
    page.click("[aria-label='Drain node2']")
    page.shows("dialog", "no node is available")
    page.screenshot("narrow-plan")
    assert page.script(overflow, "dialog") == 0


def test_an_agent_that_has_gone(page: Browser, nodes: Cluster) -> None:
    page.click("[aria-label='Stop db.service']")
    page.shows("dialog", "db.service stop node1")
    nodes.ok("node3", "systemctl", "stop", "synod.service")
    page.shows("#unavailable", "The agent of this node is not running")
    assert "node1" not in page.text("body")
    page.find("#confirm[aria-disabled]")
    page.press(ESCAPE)
    page.screenshot("no-agent")
    nodes.ok("node3", "systemctl", "restart", "synod-bus.service", "synod.service")
    page.shows("#units", *RUNNING)


def test_a_node_that_becomes_silent(page: Browser, nodes: Cluster) -> None:
    nodes.lab.cut(OUTSIDE, "node3")
    page.shows("#unavailable", "No answer from this node")
    assert "node1" not in page.text("body")
    nodes.lab.heal()
    page.shows("#units", *RUNNING)


def test_a_node_without_a_quorum(page: Browser, nodes: Cluster) -> None:
    with nodes.isolated(["node3"]):
        page.shows("main", "node3 has no quorum", "db.service unknown node1 (last known)")
        page.shows("#history", "Recent events may be missing")
        page.screenshot("no-quorum")
        assert page.text(".card button:not([aria-disabled])") == ""


def test_the_events_of_a_unit_warn_of_a_time_without_a_quorum(page: Browser, nodes: Cluster) -> None:
    with nodes.isolated(NODES):
        nodes.wait(lambda: not nodes.active("db.service"), "db stops")
        nodes.wait(lambda: "quorum-lost" in nodes.ok("node3", "synodctl", "history", "-n1"), "a record")
    nodes.settle()
    page.shows("#units", "db.service active")
    page.go("/unit?name=db.service")
    page.shows("#history", "The cluster had no quorum from")


def test_a_failure_with_its_cause_and_a_badge(page: Browser, nodes: Cluster) -> None:
    def has_badge() -> bool:
        return page.script("return !!top.document.querySelector('#cluster-error, #cluster-warning')")

    unit = "a-service-with-a-long-name.service"
    check = "ExecStartPre=/bin/ls /run/licence-key\n"
    keys = "Nodes=node1\nAfter=db.service\nOnUnitFailure=ignore\n"
    page.wait(lambda: not has_badge(), "no badge")
    with nodes.units({unit: f"[X-Synod]\n{keys}{SERVICE}{check}"}):
        assert nodes.run("node3", "synodctl", "start", "--wait", unit).returncode
        page.wait(has_badge, "a badge")
        page.go(f"/unit?name={unit}")
        page.shows("#cause", "on node1", "cannot access '/run/licence-key'", "status=2")
        page.shows("#journal", "node1 systemd: Failed to start")
        page.shows(".graph .name", unit)
        assert "Restart" not in page.text("#why button")
        page.screenshot("failure")
        nodes.ok("node1", "touch", "/run/licence-key")
        operate(page, f"Reset {unit}")
        page.wait(lambda: nodes.property("node1", unit, "ActiveState") != "failed", "the reset")
    page.wait(lambda: not has_badge(), "the badge is gone")


def test_restart_pause_and_acknowledge(page: Browser, nodes: Cluster) -> None:
    before = nodes.invocation("node2", "web.service")
    operate(page, "Restart web.service")
    assert nodes.invocation("node2", "web.service") not in (before, "")
    for verb, is_paused in ("Pause", True), ("Resume", False):
        operate(page, f"{verb} the cluster")
        assert nodes.status()["paused"] is is_paused
    nodes.ok("node2", "touch", "/run/synod/grant/db.service")  # the agent removes it, and raises an alarm
    nodes.wait(lambda: nodes.status()["alarms"], "an alarm")
    operate(page, f"Acknowledge alarm {nodes.status()['alarms'][0]['index']}")
    assert all(alarm["acknowledged"] for alarm in nodes.status()["alarms"])


def test_limited_access_offers_only_what_polkit_grants(page: Browser, nodes: Cluster) -> None:
    rule = 'polkit.addRule(function (a) { if (a.id == "org.synod1.manage-nodes") return "yes"; });'
    path = "/etc/polkit-1/rules.d/50-nodes.rules"
    nodes.ok("node3", "sh", "-c", f"umask 022; cat >{path}", stdin=rule)
    page.log_in(nodes.lab.state.address("node3"), "alice", PASSWORD, is_administrator=False)
    page.shows("#nodes", "Drain")
    assert set(page.text(".card button").split()) == {"Drain"}
    page.go("/unit?name=db.service")
    page.shows("#journal", "Turn on administrative access")
    nodes.ok("node3", "rm", path)
