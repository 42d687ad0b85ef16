# SPDX-License-Identifier: LGPL-2.1-or-later
"""The first lines of synodd(8). Its imports need priority too: a restart has three seconds for them."""

from synod.agent.autogroup import share_nice_value


def start() -> None:
    """Get ahead of other processes, then load and run the agent."""
    share_nice_value()
    from synod.agent.main import main

    main()


if __name__ == "__main__":
    start()
