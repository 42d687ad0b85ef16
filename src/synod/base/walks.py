# SPDX-License-Identifier: LGPL-2.1-or-later
"""Walks of directed graphs that visit each vertex once, and do not use Python's stack.

Units may form a chain that is longer than that stack, and layers with exponentially many paths. So a walk of
dependencies or colocations uses one of these:

- closure() of model/spec_index.py for the units that can be reached;
- components() for the vertices that reach each other;
- holds() for a property that follows from the same property of all or of any successors;
- Walk for any other result that is built from the results of the successors;
- run() for a recursive procedure that keeps track of the visited vertices itself.

Sources: Tarjan, Depth-first search and linear graph algorithms, 1972. Dowling and Gallier, Linear-time
algorithms for testing the satisfiability of propositional Horn formulae, 1984.
"""

from collections.abc import Callable, Collection, Generator, Hashable, Iterable
from typing import Any, Final, Generic, TypeAlias, TypeVar

REPEATS_MAX: Final = 200
"""How many results a Walk discards because of cycles. That suffices to follow every path of a few units."""

_Vertex = TypeVar("_Vertex", bound=Hashable)
_Result = TypeVar("_Result")

Steps: TypeAlias = Generator[Any, Any, _Result]
"""A call of a recursive function that is written as a generator. It recurses with ``yield from call()``."""


def call(steps: Steps[_Result]) -> Steps[_Result]:
    """Have run() make a nested call, and return its result."""
    result: _Result = yield steps
    return result


def run(steps: Steps[_Result]) -> _Result:
    """Return the result of a call. An exception ends all nested calls, which cannot catch it."""
    stack: list[Steps[Any]] = [steps]
    value: Any = None
    while stack:
        try:
            stack.append(stack[-1].send(value))
            value = None
        except StopIteration as end:
            stack.pop()
            value = end.value
    result: _Result = value
    return result


def components(
    roots: Iterable[_Vertex], follow: Callable[[_Vertex], Iterable[_Vertex]]
) -> dict[_Vertex, int]:
    """Number the roots and all that ``follow`` leads to. Vertices that reach each other get one number.

    In the result, the vertices of each component follow those of all other components that it reaches.
    """
    index: dict[_Vertex, int] = {}
    component: dict[_Vertex, int] = {}
    stack: list[_Vertex] = []

    def visit(vertex: _Vertex) -> Steps[int]:
        low = index[vertex] = len(index)
        stack.append(vertex)
        for other in follow(vertex):
            if other not in index:
                low = min(low, (yield from call(visit(other))))
            elif other not in component:
                low = min(low, index[other])
        while low == index[vertex] and vertex not in component:
            component[stack.pop()] = low
        return low

    for root in roots:
        if root not in index:
            run(visit(root))
    return component


def holds(
    root: _Vertex, grounds: Callable[[_Vertex], Iterable[Collection[_Vertex]]], known: dict[_Vertex, bool]
) -> bool:
    """Whether a vertex has a property. It has if all vertices in one of its ``grounds`` have.

    An empty ground is always sufficient, and a cycle never is. ``known`` has the results of earlier calls
    with the same ``grounds``, and receives the new results.
    """
    if root in known:
        return known[root]
    users: dict[_Vertex, list[tuple[_Vertex, set[_Vertex]]]] = {root: []}
    queue, proved = [root], list[_Vertex]()
    for vertex in queue:
        for ground in grounds(vertex):
            lacking = {one for one in ground if not known.get(one)}
            if not lacking:
                proved.append(vertex)
                break
            for one in ground:
                if one not in known:
                    queue += () if one in users else (one,)
                    users.setdefault(one, []).append((vertex, lacking))
    known.update(dict.fromkeys(queue, False))
    for vertex in proved:
        if not known[vertex]:
            known[vertex] = True
            for user, lacking in users[vertex]:
                lacking.discard(vertex)
                proved += () if lacking else (user,)
    return known[root]


class Walk(Generic[_Vertex, _Result]):
    """A depth-first walk that keeps the result of each vertex. ``is_good`` divides the results in two kinds.

    A vertex on the ``path`` has no result yet, so a successor that leads back to it has to assume one. The
    result of that successor then depends on the path, and is not kept. After ``repeats`` such results, they
    are kept until a vertex turns out otherwise than assumed. That counts at most twice for each vertex, so
    cycles add no more than a factor of the number of vertices.
    """

    def __init__(self, is_good: Callable[[_Result], bool], repeats: int = REPEATS_MAX) -> None:
        self.path: dict[_Vertex, None] = {}
        self.results: dict[_Vertex, _Result] = {}
        self._is_good = is_good
        self._repeats = repeats
        self._assumptions = 0
        self._assumed: set[tuple[_Vertex, bool]] = set()
        self._refuted: set[tuple[_Vertex, bool]] = set()

    @property
    def has_cycle(self) -> bool:
        """Whether the results may depend on the vertex at which the walk has begun."""
        return bool(self._assumed)

    def assume(self, vertex: _Vertex, *, is_good: bool) -> None:
        """Record the kind of result that is assumed for a vertex on the path."""
        self._assumptions += 1
        self._assumed.add((vertex, is_good))

    def visit(self, vertex: _Vertex, steps: Steps[_Result]) -> Steps[_Result]:
        """Return the result of a vertex that is not on the path. ``steps`` computes it if necessary."""
        if vertex in self.results:
            return self.results[vertex]
        count, assumptions = len(self.results), self._assumptions
        self.path[vertex] = None
        result = yield from call(steps)
        del self.path[vertex]
        if self._assumptions > assumptions and self._repeats > 0:
            self._repeats -= 1
            return result
        is_good = self._is_good(result)
        if (wrong := (vertex, not is_good)) in self._assumed and wrong not in self._refuted:
            self._refuted.add(wrong)
            for other in list(self.results)[count:]:
                if self._is_good(self.results[other]) != is_good:
                    del self.results[other]
        self.results[vertex] = result
        return result
