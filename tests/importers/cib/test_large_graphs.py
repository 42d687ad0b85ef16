# SPDX-License-Identifier: LGPL-2.1-or-later
"""Pacemaker's scheduler for layers of colocations, which have exponentially many paths."""

from synod.importers.cib.load import load_file
from synod.importers.cib.scheduler.schedule import plan
from tests.work import measure

SIZE = 40
CIB = """<cib have-quorum="1"><configuration>
<crm_config><cluster_property_set id="o"><nvpair id="f" name="stonith-enabled" value="false"/>
</cluster_property_set></crm_config>
<nodes><node id="1" uname="a"/></nodes><resources>{}</resources><constraints>{}</constraints>
</configuration><status>
<node_state id="1" uname="a" in_ccm="true" crmd="online" join="member" expected="member"/>
</status></cib>"""


def test_layers_of_colocations_are_placed(tmp_path):
    resources = (f'<primitive id="r{one}" class="systemd" type="r{one}"/>' for one in range(SIZE))
    colocations = (
        f'<rsc_colocation id="c{one}-{other}" rsc="r{one}" with-rsc="r{other}" score="INFINITY"/>'
        for one in range(SIZE)
        for other in range(max(one - 3, 0), one)
    )
    (file := tmp_path / "cib.xml").write_text(CIB.format("".join(resources), "".join(colocations)))
    places = []
    measure(lambda: places.extend(plan(load_file(file).cluster).places))
    assert [one.nodes[0][0] for one in places] == ["a"] * SIZE
