# SPDX-License-Identifier: LGPL-2.1-or-later
"""A NodeMap behaves like a sorted dict, and bitmaps keep their items."""

from hypothesis import given
from hypothesis import strategies as st

from synod.base.ids import NodeName
from synod.base.node_map import NodeMap, from_bitmap, to_bitmap

NODES = [NodeName(name) for name in "abcde"]


@given(st.lists(st.tuples(st.sampled_from(NODES), st.sampled_from([None, "", "x", "y"]))))
def test_a_map_behaves_like_a_sorted_dict(changes: list[tuple[NodeName, str | None]]) -> None:
    grouped, plain = NodeMap(), dict[NodeName, str]()
    for node, text in changes:
        copy, before = grouped.copy(), dict(plain)
        if text is None:
            assert grouped.pop(node, None) == plain.pop(node, None)
        else:
            grouped[node] = plain[node] = text
        assert list(grouped.items()) == sorted(plain.items())
        assert (len(grouped), set(grouped.groups)) == (len(plain), set(plain.values()))
        assert grouped == NodeMap(plain)
        assert copy == before


@given(st.frozensets(st.integers(0, 40)))
def test_a_bitmap_keeps_its_items_when_more_are_appended(chosen: frozenset[int]) -> None:
    bitmap = to_bitmap(range(41), chosen)
    assert bitmap == to_bitmap(range(100), chosen)
    assert from_bitmap(range(100), bitmap) == sorted(chosen)
