# SPDX-License-Identifier: LGPL-2.1-or-later
"""The registry's rules: refusals, and the invariants of tenures under any sequence of operations."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC as SEC
from synod.model.sites import operations as ops
from synod.model.sites.encoding import decode_operation, decode_registry, encode_operation, encode_registry
from synod.model.sites.registry import Registry, Settings, Site, SiteState, Stage, Tenure
from synod.model.sites.rules import apply_operation

SITES = tuple(Site(name=n, ca=n.encode(), is_arbitrator=n == "z", state=SiteState.VOTING) for n in "abcz")


def apply(registry: Registry, operation: ops.Operation, by: str = "a") -> tuple[Registry, str]:
    return apply_operation(registry, operation, NodeName(f"{by}/0"), registry.index + 1)


def after(registry: Registry, *operations: ops.Operation, by: str = "a") -> Registry:
    for operation in operations:
        registry, refusal = apply(registry, operation, by)
        assert not refusal
    return registry


def held(*, is_manual: bool = False) -> Registry:
    """Return a registry whose entry 2 has granted the ticket t to the site a."""
    create = ops.CreateTicket(ticket="t", settings=Settings(is_manual=is_manual))
    return after(Registry(sites=SITES), create, ops.GrantTicket(ticket="t", site="a"))


@pytest.mark.parametrize(
    ("operation", "reason"),
    [
        (ops.AddSite(site=Site(name="a/1")), "cannot name a site"),
        (ops.AddSite(site=Site(name="b", ca=b"b")), "'b' exists already"),
        (ops.AddSite(site=Site(name="d", ca=b"b")), "'b' has the same CA"),
        (ops.AddSite(site=Site(name="d", ca=bytes(1 << 20))), "exceed"),
        (ops.RemoveSite(site="a"), "holds the ticket 't'"),
        (ops.RemoveSite(site="d"), "no site 'd'"),
        (ops.CreateTicket(ticket="a b"), "cannot name a ticket"),
        (ops.CreateTicket(ticket="t", settings=Settings(expiry_usec=20 * SEC)), "other settings"),
        (
            ops.CreateTicket(ticket="u", settings=Settings(is_manual=True, acquire_after_usec=1)),
            "never expires",
        ),
        (ops.ChangeTicket(ticket="t", expiry_usec=9 * SEC), "between 10s and 1d"),
        (ops.ChangeTicket(ticket="t", acquire_after_usec=-1), "between 0 and 1d"),
        (ops.ChangeTicket(ticket="t", preferred=("b", "b")), "twice"),
        (ops.ChangeTicket(ticket="t", preferred=("d",)), "no site 'd'"),
        (ops.DeleteTicket(ticket="t"), "revoke it first"),
        (ops.GrantTicket(ticket="u", site="a"), "no ticket 'u'"),
        (ops.GrantTicket(ticket="t", site="b", is_forced=True), "'a' holds"),
        (ops.MoveTicket(ticket="t", site="z"), "arbitrator"),
        (ops.ReleaseTicket(ticket="t", tenure=1), "has changed"),
    ],
)
def test_a_refused_operation_changes_nothing(operation: ops.Operation, reason: str) -> None:
    registry, refusal = apply(held(), operation)
    assert reason in refusal
    assert registry == replace(held(), index=3)


def test_only_a_renewal_by_the_holder_voids_an_acquisition() -> None:
    acquisition = ops.ExpireTicket(ticket="t", renewal=2)
    assert apply(after(held(), ops.Renew()), acquisition, "b")[1]
    acquired = after(held(), ops.Renew(), acquisition, by="b")
    assert acquired.tickets[0].tenure == Tenure(number=2, site="b", stage=Stage.HELD, expiry_usec=60 * SEC)
    assert apply(acquired, acquisition, "c")[1]


def test_a_site_that_has_joined_again_is_another_member() -> None:
    add = ops.AddSite(site=Site(name="d", ca=b"d"))
    registry = after(held(), add, add)
    assert "was removed" in apply_operation(registry, ops.Renew(), NodeName("d/3"), 5)[1]
    assert not apply_operation(registry, ops.Renew(), NodeName("d/4"), 5)[1]


def choices(registry: Registry, site: str, lag: int) -> list[ops.Operation]:
    """List operations on the ticket t. With a ``lag`` they name an earlier tenure or renewal."""
    if not registry.tickets:
        return [ops.CreateTicket(ticket="t", settings=Settings(is_manual=bool(lag)))]
    number, renewal = registry.tickets[0].tenure.number, registry.tickets[0].renewal
    forced = Tenure(number=number - 1 if lag else registry.last_tenure + 9, site=site, stage=Stage.HELD)
    return [
        ops.Renew(),
        ops.GrantTicket(ticket="t", site=site),
        ops.MoveTicket(ticket="t", site=site),
        ops.RevokeTicket(ticket="t"),
        ops.ReleaseTicket(ticket="t", tenure=number - lag, ready=site),
        ops.ExpireTicket(ticket="t", renewal=renewal - lag),
        ops.ForceTenure(ticket="t", tenure=forced),
        ops.ExpireTicket(ticket="t", renewal=renewal - lag, is_revoked=True),
        ops.DeleteTicket(ticket="t"),
        ops.ChangeTicket(ticket="t", expiry_usec=10 * SEC),
        ops.RemoveSite(site=site),
    ]


NAMES = st.sampled_from("abcz")


@given(st.booleans(), st.lists(st.tuples(NAMES, NAMES, st.integers(0, 1), st.integers(0, 10)), min_size=25))
def test_a_tenure_ends_only_with_a_proof(is_manual: bool, steps: list[tuple[str, str, int, int]]) -> None:
    registry, highest = held(is_manual=is_manual), 1
    for sender, site, lag, choice in steps:
        operations = choices(registry, site, lag)
        operation = decode_operation(encode_operation(operations[choice % len(operations)]))
        old = registry.tickets[0].tenure if registry.tickets else Tenure()
        registry, _ = apply(registry, operation, sender)
        new = registry.tickets[0].tenure if registry.tickets else Tenure()
        assert not (new.holder and registry.unfitness(new.holder))
        if new.number == old.number:
            assert (new.site, new.expiry_usec) == (old.site, old.expiry_usec)
            assert new.stage >= old.stage
        elif registry.tickets:
            assert new.number > highest
            highest = new.number
        if old.holder and (new.number, new.holder) != (old.number, old.holder):
            assert not lag
            if isinstance(operation, ops.ReleaseTicket):
                assert (sender, Stage.RELEASING) == (old.site, old.stage)
            else:
                assert isinstance(operation, ops.ExpireTicket if old.expiry_usec else ops.ForceTenure)
    assert decode_registry(encode_registry(registry)) == registry
