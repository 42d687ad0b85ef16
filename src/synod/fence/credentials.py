# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads the values of a device's [Credentials] from the directory in which systemd has put them.

Source: systemd.exec(5), "Credentials". systemd decrypts them, so encrypted credentials need no code here,
and the fence agents need neither the host's key nor the TPM.
"""

from dataclasses import replace
from pathlib import Path

from synod.fence.config import OPTIONS_BYTES_MAX, DeviceError, FenceConfig, FenceDevice, RejectedDevice


def with_credentials(config: FenceConfig, directory: Path | None) -> FenceConfig:
    """Fill in the options that come from credentials. A device with an unusable credential is rejected."""
    devices, problems, rejected = [], list(config.problems), list(config.rejected)
    for device in config.devices:
        try:
            values = {option: _read(device, option, directory) for option in device.credentials}
        except DeviceError as error:
            problems.append(error.finding)
            nodes = (*device.nodes, *device.ports)
            rejected.append(RejectedDevice(path=device.path, nodes=nodes, requires=device.requires))
        else:
            devices.append(replace(device, options=tuple((dict(device.options) | values).items())))
    return replace(config, devices=tuple(devices), problems=tuple(problems), rejected=tuple(rejected))


def _read(device: FenceDevice, option: str, directory: Path | None) -> str:
    def error(problem: str, hint: str = "") -> DeviceError:
        # Do not quote the name: somebody may have written the password in its place.
        setting = device.setting_of(option)
        return DeviceError(device.path, device.lines[setting], f"[Credentials] {option}=: {problem}", hint)

    hint = "add LoadCredential= or LoadCredentialEncrypted= to synod-fenced.service, and restart it"
    missing = error("systemd has passed no credential of this name", hint)
    if directory is None:
        raise missing
    try:
        with (directory / device.credentials[option]).open("rb") as file:
            data = file.read(OPTIONS_BYTES_MAX + 1)
    except FileNotFoundError:
        raise missing from None
    except OSError as cause:
        raise error(f"the credential cannot be read: {cause.strerror}") from None
    # A second line would be another option for the agent, and agents strip each line.
    value = data.decode(errors="surrogateescape").strip()
    if not value or not value.isprintable() or len(data) > OPTIONS_BYTES_MAX:
        raise error(f"the credential must be one line of printable text, up to {OPTIONS_BYTES_MAX} bytes")
    return value
