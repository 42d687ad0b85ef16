# SPDX-License-Identifier: LGPL-2.1-or-later
"""The D-Bus names of the service manager, and the match rules for its signals.

Source: org.freedesktop.systemd1(5); the D-Bus specification, "Match Rules".
"""

from typing import Final

from synod.host.systemd.bus import DAEMON_NAME, PROPERTIES

NAME: Final = "org.freedesktop.systemd1"
PATH: Final = "/org/freedesktop/systemd1"
MANAGER: Final = NAME + ".Manager"
UNIT: Final = NAME + ".Unit"
SERVICE: Final = NAME + ".Service"
JOB: Final = NAME + ".Job"

SYSTEM_BUS_SOCKET: Final = "/run/dbus/system_bus_socket"
PRIVATE_SOCKET: Final = "/run/systemd/private"
"""PID 1 serves the same objects there. systemd(1) reserves it for its own tools, so it is a last resort."""

MATCHES: Final = (
    f"type='signal',sender='{DAEMON_NAME}',interface='{DAEMON_NAME}',member='NameOwnerChanged',arg0='{NAME}'",
    # One rule instead of one per unit: dbus-daemon allows 512. This interface is two thirds of the signals.
    f"type='signal',sender='{NAME}',interface='{PROPERTIES}',member='PropertiesChanged',arg0='{UNIT}'",
    f"type='signal',sender='{NAME}',interface='{PROPERTIES}',member='PropertiesChanged',arg0='{JOB}'",
    *(
        f"type='signal',sender='{NAME}',interface='{MANAGER}',member='{member}'"
        for member in ("JobNew", "JobRemoved", "Reloading", "StartupFinished")
    ),
)
