"""Validate the owner's settings for the link to a charger."""

import logging
import re
from dataclasses import dataclass, field
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.system.installation import install_extra_command
from vicinal._standing.charger.profiles import Wiring
from vicinal.errors import UserError
from vicinal.topologies._files.text_decoding import TextDecodingError, decode_text

if TYPE_CHECKING:
    import os

_log = logging.getLogger("vicinal.agent")
# OCPP states limits in amperes at the nominal voltage between phase and neutral, which in Europe is 230 V.
_NOMINAL_VOLTS = 230.0
_ADDRESS = re.compile(r"(?:\[([0-9a-fA-F:.]+)\]|([\w.-]+)):([0-9]{1,5})")
_PASSWORD = re.compile(r"[!-~]{16,64}")


@dataclass(frozen=True, slots=True)
class ChargerSettings:
    """Where the agent waits for its charger, and how that charger is wired.

    Attributes:
        autostart: whether the agent starts a transaction for every car that is plugged in.
        folder: the agent's state folder.
    """

    host: str
    port: int
    password: str = field(repr=False)
    wiring: Wiring
    autostart: bool
    folder: Path


def read_charger_settings(
    address: str | None,
    password_file: str | os.PathLike[str] | None,
    phases: int | None,
    volts: float | None,
    autostart: bool,
    folder: Path,
) -> ChargerSettings | None:
    """Return the settings of the link, or None if the owner has asked for none.

    Raises:
        UserError: if a setting is missing or invalid, or the extra ``ocpp`` is not installed.
    """
    if address is None:
        others = {"--ocpp-password": password_file, "--phases": phases, "--volts": volts}
        for flag, value in {**others, "--ocpp-autostart": autostart or None}.items():
            if value is not None:
                raise UserError(f"{flag} describes a charger, but --ocpp HOST:PORT is missing")
        return None
    match = _ADDRESS.fullmatch(address)
    if match is None or not 0 < int(match[3]) < 2**16:
        raise UserError(
            f"--ocpp: got {address!r}; expected HOST:PORT, the address of this machine on which the agent "
            "waits for the charger, such as 192.168.1.20:9000"
        )
    if password_file is None:
        raise UserError("--ocpp needs --ocpp-password FILE, a file with the password of the charger")
    if phases not in (1, 2, 3):
        got = "missing" if phases is None else f"got {phases!r}"
        raise UserError(f"--phases: {got}; expected 1, 2 or 3, the number of phases that the charger uses")
    if volts is not None and not 100 <= volts <= 280:
        raise UserError(f"--volts: got {volts:g}; expected 100 to 280, the voltage of one phase")
    password = _read_password(Path(password_file))
    if find_spec("ocpp") is None or find_spec("websockets") is None:
        raise UserError(f"--ocpp needs the packages ocpp and websockets: {install_extra_command('ocpp')}")
    wiring = Wiring(phases, volts or _NOMINAL_VOLTS)
    return ChargerSettings(match[1] or match[2], int(match[3]), password, wiring, autostart, folder)


def _read_password(path: Path) -> str:
    """Read a file that holds only a password. Error messages never quote it."""
    try:
        with path.open("rb") as file:
            password = decode_text(file.read(4096)).strip()
        mode = path.stat().st_mode
    except OSError as error:
        raise UserError(f"{path}: cannot be read ({error.strerror}); expected a password file") from None
    except TextDecodingError:
        password = ""
    if not _PASSWORD.fullmatch(password):
        raise UserError(
            f"{path}: expected only the charger's password: 16 to 64 ASCII characters without spaces"
        )
    if mode & 0o004:
        _log.warning("%s can be read by every user of this machine; restrict it with chmod 600", path)
    return password
