# SPDX-License-Identifier: LGPL-2.1-or-later
"""The files of ``import cib --handover``, and the states of Pacemaker that it refuses."""

import pytest

from synod.base.errors import ConfigError
from synod.importers.cib import handover
from synod.importers.cib.load import load_file
from synod.importers.cib.translate.annotate import translate
from synod.importers.cib.translate.machine import Machine
from tests.importers.cib.imported import cib, meta, pairs, primitive

MAINTENANCE = f"<crm_config>{pairs({'maintenance-mode': 'true'}, 'cluster_property_set')}</crm_config>"
RESOURCES = f"""<group id="g">{primitive("a", "Dummy")}{primitive("b", "Dummy")}{primitive("off", "Dummy")}
</group><clone id="all">{primitive("each", "Dummy")}</clone>"""


def probed(node, **codes):
    resources = "".join(
        f'<lrm_resource id="{name}" class="ocf" provider="heartbeat" type="Dummy"><lrm_rsc_op '
        f'id="{name}_last_0" operation="monitor" call-id="1" rc-code="{code}" op-status="0" interval="0" '
        'transition-key="1:1:7:x"/></lrm_resource>'
        for name, code in codes.items()
    )
    return (
        f'<node_state id="{node}" uname="{node}" in_ccm="true" crmd="online" join="member" '
        f'expected="member"><lrm><lrm_resources>{resources}</lrm_resources></lrm></node_state>'
    )


def imported(directory, status, more=MAINTENANCE, resources=RESOURCES):
    """Return handover.json, and the conditions of each unit."""
    (path := directory / "cib.xml").write_text(cib(resources, more=more, status=status))
    loaded = load_file(path)
    files = handover.files(path, loaded, translate(loaded, Machine(directory)))
    (directory / "json").write_text(files["etc/synod/handover.json"])
    found = handover.read(directory / "json")
    return found, [files[handover.dropin_of(one.unit)].split("Where=")[1].split() for one in found.entries]


def test_each_unit_is_kept_on_the_prepared_nodes_of_its_resource(tmp_path):
    found, conditions = imported(tmp_path, probed("n1", a=7, each=0) + probed("n2", a=0, b=0, each=0))
    assert {one.pop(0) for one in conditions} == {f"handover={found.id}"}
    n1, n2, n3 = (f"name!={node}" for node in found.nodes)
    assert conditions == [[n1, n3], [n1, n3], [n1, n2, n3], [n3]]
    assert [one.dependents for one in found.entries] == [["synod-ocf@b.service"], [], [], []]


def test_another_placement_needs_another_preparation(tmp_path):
    first, again, moved = (imported(tmp_path, probed(node, a=0))[0].id for node in ("n1", "n1", "n2"))
    assert first == again != moved


@pytest.mark.parametrize(
    ("status", "more", "words"),
    [
        (probed("n1", a=0), "", "1: Pacemaker is not in maintenance mode"),
        ("", MAINTENANCE, "1: the CIB does not say where"),
        (probed("n1", a=0) + probed("n2", a=0), MAINTENANCE, "2: resource a runs on n1 and n2"),
        (probed("n1", b=1), MAINTENANCE, "3: resource b has failed on n1"),
        (probed("n1", unlisted=0), MAINTENANCE, ".*resource unlisted runs, but the import has no unit"),
    ],
    ids=["managed", "no-status", "twice", "failed", "no-unit"],
)
def test_an_uncertain_placement_is_refused(tmp_path, status, more, words):
    with pytest.raises(ConfigError, match=f"cib.xml:{words}"):
        imported(tmp_path, status, more)


@pytest.mark.parametrize(
    ("resources", "running"),
    [
        ('<bundle id="x"><podman image="i"/></bundle>', "x-podman-0"),
        (f'<clone id="c">{meta(globally_unique="true")}{primitive("x", "Dummy")}</clone>', "x:1"),
    ],
    ids=["bundle", "unique"],
)
def test_numbered_instances_have_to_be_stopped(tmp_path, resources, running):
    imported(tmp_path, probed("n1", **{running: 7}), resources=resources)
    with pytest.raises(ConfigError, match="cannot be adopted"):
        imported(tmp_path, probed("n1", **{running: 0}), resources=resources)


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"entries": [{}]}'])
def test_a_damaged_file_is_refused(tmp_path, text):
    (tmp_path / "json").write_text(text)
    with pytest.raises(ConfigError, match="is damaged"):
        handover.read(tmp_path / "json")
