# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl is-healthy``. Source of the output format: the Monitoring Plugins Development Guidelines."""

import click

from synod.api import methods
from synod.api.problems import Problem, as_data, list_problems, worst
from synod.api.reasons import abridged
from synod.base.errors import SynodError
from synod.base.health import Health
from synod.cli.common.options import Session, json_option, pass_session, request_options


@click.command("is-healthy")
@json_option
@request_options
@pass_session
def is_healthy(session: Session) -> int:
    """Check the cluster as a monitoring plugin: exit with 0, 1 or 2.

    0 is OK, 1 is a warning, and 2 is critical. The first line names the worst problem.
    """
    output, is_quiet = session.output, session.output.is_quiet
    output.is_quiet = True  # a monitoring system may merge both streams, and shows only the first line
    try:
        problems = [one for one in list_problems(session.inquire(methods.STATUS).data) if one.health]
    except SynodError as error:
        # Not "unknown", for which monitoring systems often send no notification.
        problems = [Problem(Health.CRITICAL, str(error))]
    health = worst(problems)
    if output.is_json:
        output.data(as_data(problems))
    elif not is_quiet:
        more = f" (and {len(problems) - 1} more)" if len(problems) > 1 else ""
        first = f"SYNOD {health.name}: {abridged(problems[0].text) if problems else 'no problems'}{more}"
        for line in (first, *(problem.line for problem in problems[1:])):
            output.line(line.replace("|", "/"))  # "|" would begin the performance data
    return health
