#!/bin/sh
# SPDX-License-Identifier: LGPL-2.1-or-later
# fence-agents 4.12.1: fence_vmware_rest reports a suspended virtual machine as off, and leaves it suspended.
#
# Guess: "status" exits with 2 only for a machine that is off; a machine that can continue is on, or an error.
# Behaviour: the vCenter state SUSPENDED counts as off. "off" succeeds without a request to stop the machine, so its
# memory survives the fencing, and its services continue when it is resumed.
# Seen, with a local server in place of vCenter: "Status: OFF" (exit 2), "Success: Already OFF" (exit 0), and no
# request to a power/ URL.
#
# Run on Debian 12. The script fails if the behaviour has changed.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get -qq -o APT::Sandbox::User="$(id -un)" download fence-agents=4.12.1-1 \
    python3-pexpect=4.8.0-4 python3-ptyprocess=0.7.0-5 python3-pycurl=7.45.2-3
for deb in *.deb; do dpkg-deb --extract "$deb" root; done
export PYTHONPATH="$work/root/usr/share/fence:$work/root/usr/lib/python3/dist-packages"

/usr/bin/python3 - <<'END'
import http.server, json, subprocess, threading

requests = []


class VCenter(http.server.BaseHTTPRequestHandler):
    def answer(self):
        requests.append(f"{self.command} {self.path}")
        machines = [{"vm": "vm-1", "name": "node1", "power_state": "SUSPENDED"}]
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"value": machines if self.command == "GET" else "session"}).encode())

    do_GET = do_POST = do_DELETE = answer

    def log_message(self, *_):
        pass


server = http.server.HTTPServer(("127.0.0.1", 0), VCenter)
threading.Thread(target=server.serve_forever, daemon=True).start()
results = []
for action in ("status", "off"):
    options = f"action={action}\nplug=node1\nip=127.0.0.1\nipport={server.server_port}\nusername=u\npassword=p\n"
    ran = subprocess.run("root/usr/sbin/fence_vmware_rest", input=options, text=True, stdout=subprocess.PIPE)
    results.append((ran.stdout.strip(), ran.returncode))
print(*results, *requests, sep="\n")
assert results == [("Status: OFF", 2), ("Success: Already OFF", 0)]
assert not [request for request in requests if "/power/" in request]
END
