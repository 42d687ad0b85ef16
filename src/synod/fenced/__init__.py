# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-fenced(8), the client of its socket, and the separate process that serves org.synod1.Fence(5).

main.py runs daemon.py, which serves the requests (requests.py) with the devices of files.py, and records
them in history.py. protocol.py has the client, and bus.py is synod-fence-bus.service.
"""
