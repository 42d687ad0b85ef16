# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl metrics``."""

import sys

import click
from prometheus_client import generate_latest

from synod.api import methods
from synod.base.errors import SynodError
from synod.cli.common.options import Session, pass_session, request_options
from synod.cli.verbs.metrics.families import Scrape


@click.command()
@request_options
@pass_session
def metrics(session: Session) -> None:
    """Print the metrics of this node and its cluster, in the format of Prometheus."""
    try:
        _print(Scrape(session.query(methods.METRICS)))
    except SynodError:
        _print(Scrape(None))  # a file for a collector must show the failure too
        raise


def _print(scrape: Scrape) -> None:
    sys.stdout.write(generate_latest(scrape).decode())
