#!/usr/bin/python3
# SPDX-License-Identifier: LGPL-2.1-or-later
"""An Ansible module that starts, stops, restarts or reloads a unit of the cluster, from any node."""

import json

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = """
module: synod_unit
short_description: Manage a unit of a Synod cluster
description:
  - Like C(state) of M(ansible.builtin.systemd), but for the whole cluster, whichever node runs the task.
  - The task waits for the result. It fails, and changes nothing, if the node has no quorum.
options:
  name:
    description: The unit. Without a suffix, it is a service.
    required: true
    type: str
  state:
    description:
      - C(started) and C(stopped) change nothing if the unit is in that state, and is meant to be.
      - C(restarted) and C(reloaded) always act on every instance, so use them with C(run_once).
        They start a unit that is not running.
    required: true
    type: str
    choices: [started, stopped, restarted, reloaded]
"""

RETURN = """
status:
  description: The object of C(synodctl show --json), from before the change.
  returned: success
  type: dict
"""

COMMANDS = {
    "started": ["start", "--wait"],
    "stopped": ["stop", "--wait"],
    "restarted": ["restart"],
    "reloaded": ["reload"],
}


def command_for(state: str, status: dict) -> list[str]:
    """Return the verb and options that bring a unit into a state, or nothing if it is there."""
    states = {one["state"] for one in status["instances"]}
    is_active = bool(states & {"active", "reloading"})
    is_reached = {"started": is_active, "stopped": states <= {"failed"}}.get(state, False)
    if is_reached and status["desired"] == state:
        return []
    return COMMANDS["started" if state == "reloaded" and not is_active else state]


def main() -> None:
    """Run the task."""
    options = {"name": {"required": True}, "state": {"required": True, "choices": list(COMMANDS)}}
    module = AnsibleModule(argument_spec=options, supports_check_mode=True)

    def synodctl(*words: str) -> str:
        argv = [module.get_bin_path("synodctl", required=True), *words, "--", module.params["name"]]
        status, output, errors = module.run_command(argv, expand_user_and_vars=False)
        if status:
            module.fail_json(msg=errors.strip(), rc=status)
        return output

    status = json.loads(synodctl("show", "--json=short"))
    if status["health"] == "unknown":
        module.fail_json(msg=status["reason"])
    command = command_for(module.params["state"], status)
    if command and not module.check_mode:
        synodctl(*command, "--quiet")
    module.exit_json(changed=bool(command), status=status)


if __name__ == "__main__":
    main()
