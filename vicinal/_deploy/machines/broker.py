"""Run Mosquitto with the configuration that ``vicinal deploy machines`` wrote."""

import os
from typing import TYPE_CHECKING, NoReturn

from vicinal._base.system.portability import NEEDS_POSIX, is_posix
from vicinal._base.user_errors import as_user_error
from vicinal._deploy.machines import folders
from vicinal.broker.embedded import find_server
from vicinal.broker.transport import BrokerError
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path


def become_broker(folder: Path) -> NoReturn:
    """Replace this process by Mosquitto, so that signals reach the broker directly.

    Raises:
        UserError: if Mosquitto is not installed.
    """
    if not is_posix():
        raise UserError(
            f"starting the broker {NEEDS_POSIX}; or run `mosquitto -c mosquitto.conf` in {folder}"
        )
    with as_user_error(BrokerError):
        mosquitto = os.path.abspath(find_server("mosquitto"))
    os.chdir(folder)  # the paths in the configuration are relative
    os.execv(mosquitto, [mosquitto, "-c", folders.BROKER_FILE])
