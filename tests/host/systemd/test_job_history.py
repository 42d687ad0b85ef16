# SPDX-License-Identifier: LGPL-2.1-or-later
"""The signals are those that systemd 252 has sent for app.service, which requires engine.service."""

import pytest

from synod.host.systemd.job_history import JOBS_MAX, JobHistory


def heard(signals: str) -> JobHistory:
    """Take words such as "+7:app" for JobNew, "7:running" for PropertiesChanged and "-7" for JobRemoved.

    "=7" is the PropertiesChanged of a unit that has that job. "?" is the agent's request to stop app, and
    "!" the end of its last request.
    """
    history, request = JobHistory(), 0
    for word in signals.split():
        if word == "?":
            request = history.requested("app")
            continue
        if word == "!":
            history.fulfilled("app", request)
            continue
        if word[0] == "=":
            history.shown(int(word[1:]))
            continue
        number, _, text = word.lstrip("+-").partition(":")
        handle = {"+": history.added, "-": history.removed}.get(word[0], history.changed)
        handle(int(number), text or "done")
    return history


def before_app(history: JobHistory) -> list[str]:
    return [job.unit for job in history.before(history.latest("app"))]


def test_a_job_is_pulled_in_by_an_earlier_job_even_if_that_has_ended():
    assert before_app(heard("+136:engine +138:hold +137:app 136:running 138:running -136")) == ["engine"]


def test_a_transaction_of_pid_1_itself_is_announced_in_any_order():
    assert before_app(heard("+9:other -9 +138:hold +137:app +136:engine")) == ["engine"]


def test_a_named_job_has_no_earlier_job():
    assert before_app(heard("+9:other 9:running +246:app +247:hold 247:running +248:engine")) == []


def test_only_an_unchanged_state_is_a_merge():
    history = heard("+190:engine +192:hold +191:app 192:running 191:waiting 192:running -192 191:running")
    assert [history.latest(unit).merges for unit in ("engine", "app", "hold")] == [0, 1, 1]


def test_a_request_of_the_agent_does_not_hide_an_earlier_merge():
    history = heard("+190:engine +192:hold +191:app 192:running 191:waiting")
    history.requested("app")
    history.changed(191, "waiting")
    assert (history.get(191).merges, history.get(191).foreign_merges) == (2, 1)


HOLD, PENDING = "synod-hold@app.service", "synod-pending@app.target"


@pytest.mark.parametrize(
    ("signals", "foreign"),
    [
        (f"? =7 +7:app =8 +8:{HOLD} 8:running 7:running", 0),
        (f"? =7 +7:app =8 +8:{HOLD} 8:running 7:waiting", 1),  # a user was just before or after the agent
        (f"? ? =7 +7:app =8 +8:{HOLD} 7:waiting", 0),  # the agent has repeated an unanswered request
        (f"=7 +7:app =8 +8:{HOLD} ? 7:waiting", 0),  # the hold reports that stop
        (f"? +6:engine =7 =8 +7:app +8:{HOLD} 7:waiting", 0),
        (f"+6:engine =7 =8 +7:app +8:{HOLD} ? 7:waiting 7:waiting", 1),
        (f"? ? +5:app -5 ! ? =7 +7:app =8 +8:{HOLD} 7:waiting", 1),
    ],
)
def test_the_requests_of_the_agent_are_told_from_others(signals, foreign):
    assert heard(signals).latest("app").foreign_merges == foreign


@pytest.mark.parametrize(
    ("signals", "is_named"),
    [
        # systemd 262, for "systemctl stop engine app"
        (f"=1 +1:engine =2 +2:app =3 +3:{HOLD}", True),
        (f"=2 +2:app =1 +1:engine =3 +3:{PENDING}", True),
        # "systemctl stop engine"
        (f"=1 +1:engine =3 =2 +2:app +3:{HOLD}", False),
        (f"=1 +1:engine =2 =3 +3:{HOLD} +2:app", False),
        (f"=1 +1:engine =3 =2 +2:app =3 +3:{HOLD}", False),
        # Other requests follow it.
        (f"=1 +1:engine =3 =2 +3:{HOLD} +2:app =4 +4:other", False),
        (f"=1 +1:engine =2 +2:app 2:running =3 +3:{HOLD}", False),
        # The bus is congested, so that a job has ended before the others were announced.
        (f"=1 +1:engine =4 +4:other -4 =2 +2:app -2 =3 +3:{PENDING}", False),
    ],
)
def test_a_named_job_is_announced_before_its_hold_signals_a_job(signals, is_named):
    assert heard(signals).latest("app").is_named is is_named


def test_a_job_that_is_announced_late_belongs_to_its_transaction():
    assert before_app(heard("+413:target +499:getty -413 +497:app")) == ["target"]


def test_the_last_job_is_unknown_after_signals_were_missed():
    history = heard("+1:engine +2:app")
    history.interrupted()
    assert history.latest("app") is None


def test_old_jobs_are_forgotten():
    history = heard("+1:app " + " ".join(f"+{number + 2}:u{number}" for number in range(JOBS_MAX)))
    assert (history.get(1), history.latest("app"), history.get(2).unit) == (None, None, "u0")
