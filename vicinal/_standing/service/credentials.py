"""Read and format login files, which hold the name and password of one broker user."""

import logging
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from vicinal.errors import UserError
from vicinal.interface.suggestions import did_you_mean
from vicinal.topologies import ScenarioError
from vicinal.topologies._authoring.toml_format import format_value
from vicinal.topologies.scenario import read_scenario_file

if TYPE_CHECKING:
    from pathlib import Path

_log = logging.getLogger("vicinal.agent")
_KEYS = ("member", "user", "password")


@dataclass(frozen=True, slots=True)
class BrokerLogin:
    """The name and password of a broker user. In an agent's login, ``member`` names the network member
    that the agent acts for; in other logins it is None.
    """

    user: str
    password: str = field(repr=False)
    member: str | None = None

    def as_toml(self) -> str:
        """Return the text of the login file."""
        values = {key: getattr(self, key) for key in _KEYS}
        return "".join(f"{key} = {format_value(value)}\n" for key, value in values.items() if value)


def read_login(path: Path) -> BrokerLogin:
    """Read a login file, and log a warning if every user of the machine can read it.

    Raises:
        UserError: if the file is missing or invalid. The message never quotes a value.
    """
    try:
        with path.open("rb"):
            mode = path.stat().st_mode
        _, data = read_scenario_file(path)
    except OSError as error:
        raise UserError(f"{path}: cannot be read ({error.strerror}); expected a login file") from None
    except ScenarioError:  # hide this error: it quotes a line that may hold the password
        raise UserError(f'{path}: not TOML; expected lines such as user = "agent-b", with quotes') from None
    for key, value in data.items():
        if key not in _KEYS:
            raise UserError(f"{path}: unknown key {key!r}{did_you_mean(key, _KEYS)}; expected a login file")
        if not isinstance(value, str) or not value:
            raise UserError(f"{path}: {key}: expected text in quotes")
    for key in ("user", "password"):
        if key not in data:
            raise UserError(f"{path}: {key} is missing; a login file needs user and password")
    if mode & 0o004:
        _log.warning("%s can be read by every user of this machine; restrict it with chmod 600", path)
    return BrokerLogin(**data)
