# SPDX-License-Identifier: LGPL-2.1-or-later
"""Maintains the local targets that represent providers, wherever those run (docs/safety.md, 5.1).

PID 1 can order a job only against local units, so a dependent's drop-in names a target instead of the
provider. There are two targets, because a provider's crash stops only its BindsTo= dependents:

- The mirror, ``synod-mirror@``, stops when the provider gets a stop or restart job, or when no running local
  unit needs it. After a crash of the provider it stays up for a Requires= dependent, which keeps running as
  it would on a single node.
- The bound target, ``synod-bound@``, stops whenever the provider is not up, and so also after a crash.

Either target may stay up for a start that waits at its gate, because stopping the target would cancel that
start. If the dependent is an exclusive unit, its Requires= uses neither target: the dependent's gate waits
for the provider, and the provider's stop barrier stops the dependent.

Starting a target pulls in an await (``synod-await@``), which waits until the provider is up. While the
provider is up, the agent keeps an *up file* for it in /run/synod/up, and a start condition on that file
makes PID 1 skip the await. In this module, the *users* of a provider are not people, but the local units
that pull it in or are bound to it.
"""

from collections.abc import Container, Mapping
from functools import partial
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.saved_state import NO_BOUND_TARGET, SavedStates
from synod.engine.context.view import NodeView
from synod.engine.dependencies.publisher import Publisher
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.protocol.effects import RemoveUp, WriteUp
from synod.engine.protocol.events import JobDone
from synod.model.saved_state import SavedBoundTarget
from synod.model.unit_state import DOWN_JOBS, UP_STATES, bound_of, hold_of, mirror_of

LINGER_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long a mirror stays up after the last local unit stops needing it (docs/safety.md, 5.7)."""


class Mirrors:
    """Maintains up files and mirror targets from the readiness of providers and the needs of local units."""

    def __init__(
        self,
        view: NodeView,
        readiness: Readiness,
        publisher: Publisher,
        barriers: StopBarriers,
        known: tuple[UnitName, ...],
        saved: SavedStates,
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._publisher = publisher
        self._barriers = barriers
        self._saved = saved
        self._files: dict[UnitName, None] = dict.fromkeys(known)
        self._busy: dict[UnitName, int] = {}
        """The number of unfinished jobs for the targets of each provider."""
        self._kept_for_boot: dict[UnitName, None] = {}
        """The providers that are down, and whose targets are left alone until the boot has ended."""
        self._stopped_users: dict[UnitName, dict[UnitName, None]] = view.unit_table()
        """For each provider that is down and whose bound target has stopped: the users that were down since.

        Only users without BindsTo= are listed. If such a user starts again, it is not stopped a second time.
        """
        self.awaited: Mapping[UnitName, int] = {}
        """The number of waiting awaits for each provider."""

    def share_waiters(self, awaited: Mapping[UnitName, int], gated: Container[UnitName]) -> None:
        """Keep references to the providers with a waiting await, and to the units with a waiting gate."""
        self.awaited = awaited
        self._barriers.mirror_stops.share_gated(gated)

    def reconcile(self, provider: UnitName, *, has_lingered: bool = False) -> None:
        """Update a provider's up file and targets, once the log and the local units are known."""
        is_known = self._view.is_current and self._view.are_units_read and self._publisher.is_known(provider)
        if not is_known or provider in self._busy:
            return
        users = self._users(provider)
        is_behind = self._has_missed_a_stop(provider)
        is_up = self._readiness.is_up(provider) or self._readiness.is_presumed_up(provider)
        is_up = is_up and not self._barriers.has_barrier(provider) and not is_behind
        is_sure = is_up and self._readiness.is_confirmed(provider)
        mirrored = [name for name in users if self._has_mirror(name, provider)]
        is_used = bool(mirrored or provider in self.awaited)
        self._set_up_file(provider, is_up=is_used and (is_sure or (is_up and provider in self._files)))
        mirror, bound = self._view.observed(mirror_of(provider)), self._view.observed(bound_of(provider))
        self._stop_users(provider, users, is_up=is_up, is_behind=is_behind)
        needs_mirror = provider in self.awaited or any(self._is_alive(name) for name in users)
        if needs_mirror or mirror.is_gone:
            self._view.timers.set((self, provider), None)
        if is_sure and needs_mirror:
            self._bring_up(provider, mirrored)
        elif not is_up and self._has_only_boot_jobs(users):
            # A stop would cancel start jobs of the boot, which could then end before their other helpers
            # have called. Those calls would be taken for an administrator's start requests.
            self._kept_for_boot[provider] = None
        elif not is_up and bound.active == "active" and not self._expects_barrier(provider):
            self._unbind(provider, users, is_behind=is_behind)
        elif not is_up and mirror.is_up and bound.is_gone and self._suppresses_await(provider, users):
            self._run("stop", provider, mirror.unit)
        elif not needs_mirror and not mirror.is_gone:
            self._linger(provider, is_over=has_lingered)

    def _stop_users(
        self, provider: UnitName, users: list[UnitName], *, is_up: bool, is_behind: bool
    ) -> None:
        """Stop the bound users that no stop of the bound target will reach."""
        if is_up or is_behind:
            self._stopped_users.pop(provider, None)
        if is_up:
            self._stop_underserved(provider, users)
        elif self._view.observed(bound_of(provider)).is_gone:
            self._repeat_stops(provider, users)

    def _has_only_boot_jobs(self, users: list[UnitName]) -> bool:
        """Whether the boot may be starting a user, and none can have got past its gate."""
        is_known_down = self._barriers.mirror_stops.is_known_down
        return self._view.is_booting and bool(users) and all(map(is_known_down, users))

    def _suppresses_await(self, provider: UnitName, users: list[UnitName]) -> bool:
        """Whether the mirror of a provider that is down must stop, so that the next start runs an await.

        PID 1 drops the start job of a target that is already up, and drops the await with it. But the mirror
        must stay up for a running Requires= dependent, which would otherwise stop because of the crash.
        """
        if (
            provider in self.awaited
            or self._barriers.has_barrier(provider)
            or self._view.row(provider).is_done
        ):
            return False
        survivors = self._survivors(provider, users)
        # If all users are survivors, keep the mirror: its stop might cancel a start not yet observed.
        return not survivors or (survivors != users and not any(map(self._is_alive, survivors)))

    def _survivors(self, provider: UnitName, users: list[UnitName]) -> list[UnitName]:
        """List the users that survive a crash of the provider, but would stop with its mirror."""
        specs = (self._view.specs[name] for name in users)
        per_node = [spec for spec in specs if not spec.is_exclusive and provider not in spec.binds_to]
        return [spec.unit for spec in per_node if provider in spec.requires]

    def _has_missed_a_stop(self, provider: UnitName) -> bool:
        """Whether the provider stopped and started again while its bound target stayed up.

        That happens if this node could not observe the stop, and the caller then stops the bound units. To
        detect it, this method saves the epoch that the target represents, and compares it with the current
        epoch (docs/safety.md, 5.2).
        """
        bound = self._view.observed(bound_of(provider))
        known = self._saved.bound_target(provider).provider_epoch
        if bound.is_gone:
            self._saved.save(provider, NO_BOUND_TARGET)
        elif bound.active == "active" and self._readiness.is_confirmed(provider):
            epoch = self._readiness.single_epoch(provider)
            if 0 < known < epoch:
                return True
            self._saved.save(provider, SavedBoundTarget(provider_epoch=epoch))
        return False

    def _bring_up(self, provider: UnitName, users: list[UnitName]) -> None:
        view = self._view
        if view.is_shutting_down:
            return  # PID 1 would refuse every start
        # If all users are down, the start of a user pulls in the target.
        if view.observed(mirror_of(provider)).is_gone and not all(
            view.observed(name).is_gone for name in users
        ):
            self._run("start", provider, mirror_of(provider))
        if view.observed(bound_of(provider)).is_gone and any(self._binds(name, provider) for name in users):
            self._run("start", provider, bound_of(provider))

    def stopping(self, provider: UnitName) -> None:
        """Stop the lingering mirror of a provider that is being stopped by a job.

        If local dependents are running, the barrier stops the mirror instead, in the right order.
        """
        if not any(
            self._is_alive(name) for name in self._users(provider)
        ) and not self._barriers.has_barrier(provider):
            mirror = self._view.observed(mirror_of(provider))
            if mirror.active == "active" and provider not in self._busy:
                self._run("stop", provider, mirror.unit)

    def _linger(self, provider: UnitName, *, is_over: bool) -> None:
        if not is_over or self._barriers.has_barrier(provider):
            self._view.after(
                (self, provider), LINGER_USEC, partial(self.reconcile, provider, has_lingered=True)
            )
        else:
            self._run("stop", provider, mirror_of(provider))
            if not self._view.observed(bound_of(provider)).is_gone:
                self._run("stop", provider, bound_of(provider))

    def _unbind(self, provider: UnitName, users: list[UnitName], *, is_behind: bool) -> None:
        """Stop the bound units and the bound target of a provider that is down.

        Stopping the target would cancel a start that waits at its gate. So if no bound unit can be running,
        the target stays up in these cases:

        - Such a start is waiting.
        - The provider is already up again (``is_behind``).
        - The mirror must stay up. Every start then pulls in the target, and its gate waits for the provider.
        """
        bound = [name for name in users if self._binds(name, provider)]
        if provider in self._stopped_users:  # already handled: users without BindsTo= may be back
            bound = [name for name in bound if provider in self._view.specs[name].binds_to]
        mirror_stops = self._barriers.mirror_stops
        is_awaited = mirror_stops.would_cancel(provider, bound, partial(self._waits_for, provider))
        is_kept = is_behind or is_awaited or any(map(self._is_alive, self._survivors(provider, users)))
        may_run = [name for name in bound if not mirror_stops.is_known_down(name)]
        if is_kept and not may_run:
            self._saved.save(provider, NO_BOUND_TARGET)
            self._view.outbox.enqueue([provider] if is_behind else [])
        elif is_awaited and not is_behind and all(self._will_stop(name, provider) for name in may_run):
            for name in may_run:
                self._barriers.keep_stopping(name, provider)
        else:
            # Stop each unit explicitly. The target does not propagate its stop to a unit that can run
            # without the provider, and the target's state would not show a restarted agent what caused the
            # stop.
            for name in bound:
                self._propagate_stop(name, provider)
            self._run("stop", provider, bound_of(provider))

    def _waits_for(self, provider: UnitName, unit: UnitName) -> bool:
        """Whether a unit has stopped with a provider, and has a start job whose gate may not have called."""
        seen = self._view.observed(unit)
        return self._barriers.stopped_by.get(unit) == provider and seen.is_still and seen.job == "start"

    def _will_stop(self, unit: UnitName, provider: UnitName) -> bool:
        """Whether a unit will soon be down behind a closed gate even if the bound target stays up."""
        return provider in self._view.specs[unit].binds_to and unit not in self._view.stop_failed

    def _propagate_stop(self, unit: UnitName, provider: UnitName) -> None:
        """Stop a unit until the provider is up again.

        A per-node BindsTo= unit also gets a stop job if it appears to be down but may have started without
        the agent observing it, for example because its gate is open.
        """
        spec, is_known_down = self._view.specs[unit], self._barriers.mirror_stops.is_known_down(unit)
        may_run = provider in spec.binds_to and not spec.is_exclusive and not is_known_down
        if may_run or not self._view.observed(unit).is_gone:
            self._barriers.stop_with(unit, provider)

    def _repeat_stops(self, provider: UnitName, users: list[UnitName]) -> None:
        """Repeat the stop of each user that kept running after a propagated stop.

        A user without BindsTo= that was down in the meantime has been started again, and keeps running.
        """
        view, stopped = self._view, self._stopped_users.setdefault(provider, {})
        for name in users:
            if self._barriers.stopped_by.get(name) != provider or not self._binds(name, provider):
                continue
            if view.observed(name).is_down and provider not in view.specs[name].binds_to:
                stopped[name] = None
            if view.observed(name).is_up and name not in stopped:
                self._barriers.keep_stopping(name, provider)

    def _stop_underserved(self, provider: UnitName, users: list[UnitName]) -> None:
        """Stop the BindsTo= users for which too few instances are up, or none on the required node."""
        if self._readiness.is_presumed_up(provider):
            return
        for name in users:
            spec = self._view.spec(name)
            if spec is None or provider not in spec.binds_to:
                continue
            if self._view.observed(name).is_up and not self._readiness.serves(provider, spec):
                self._barriers.note_stopped_by(name, provider)
                self._barriers.keep_stopping(name, provider)

    def _expects_barrier(self, provider: UnitName) -> bool:
        """Whether a provider has a barrier, or stops or restarts here and its hold is about to raise one.

        An earlier stop of the bound units would hide the second request of "systemctl stop db web".
        """
        seen, hold = self._view.observed(provider), self._view.observed(hold_of(provider))
        has_job = seen.job in DOWN_JOBS or hold.job in DOWN_JOBS
        is_going_down = has_job and seen.active in UP_STATES and not hold.is_down
        return is_going_down or self._barriers.has_barrier(provider)

    def _users(self, provider: UnitName) -> list[UnitName]:
        """List this node's units that name the provider. Floating units have no mirrors."""
        edges = self._view.state.edges
        users = {**edges.named_by.get(provider, {}), **edges.bound_by.get(provider, {})}
        return [name for name in users if name in self._view.specs and not self._view.is_floating(name)]

    def _is_alive(self, unit: UnitName) -> bool:
        """Whether a unit runs here, has a grant here, or has a job, which may not be observed yet."""
        view = self._view
        is_coming = view.grant(unit) is not None or view.jobs.is_being_started(unit)
        return is_coming or not view.observed(unit).is_gone

    def _has_mirror(self, unit: UnitName, provider: UnitName) -> bool:
        """Whether the agent starts the provider's mirror for this user.

        A mirror that is already up stays up for every user, even if this is false: the user may still depend
        on the mirror through an older version of its unit file.
        """
        return provider in self._view.specs[unit].awaited or self._binds(unit, provider)

    def _binds(self, unit: UnitName, provider: UnitName) -> bool:
        spec = self._view.spec(unit)
        is_bound = unit in self._view.state.edges.bound_by.get(provider, {})
        return is_bound or (spec is not None and provider in spec.binds_to)

    def _set_up_file(self, provider: UnitName, *, is_up: bool) -> None:
        if is_up and provider not in self._files:
            self._files[provider] = None
            self._view.outbox.put(WriteUp(unit=provider))
        elif not is_up and provider in self._files:
            del self._files[provider]
            self._view.outbox.put(RemoveUp(unit=provider))

    def has_file(self, provider: UnitName) -> bool:
        """Whether the provider has an up file, which makes PID 1 skip its awaits."""
        return provider in self._files

    def _run(self, verb: str, provider: UnitName, unit: UnitName) -> None:
        on_done = partial(self._job_done, verb, provider, unit)
        if verb == "stop":
            self._barriers.mirror_stops.stop(provider, unit, on_done)
        else:
            self._view.jobs.run(verb, unit, on_done)
        self._busy[provider] = self._busy.get(provider, 0) + 1

    def _job_done(self, verb: str, provider: UnitName, unit: UnitName, done: JobDone) -> None:
        """Queue a provider for reconciling when the last job of its targets has ended.

        reconcile() requests no further job for the provider until then, because a start job would cancel a
        stop job that is still running.
        """
        if verb == "stop" and unit == bound_of(provider) and done.result != "unknown":
            # Forget the saved epoch, even if the next start of a dependent has canceled the stop job.
            self._saved.save(provider, NO_BOUND_TARGET)
        self._busy[provider] -= 1
        if not self._busy[provider]:
            del self._busy[provider]
            self._view.outbox.enqueue([provider])

    def boot_over(self) -> None:
        """Let the targets stop that the boot has started without their providers."""
        self._view.outbox.enqueue(self._kept_for_boot)
        self._kept_for_boot = {}

    def reread(self) -> None:
        """Enqueue every provider with an up file, because this node's annotations changed."""
        self._view.outbox.enqueue(self._files)
