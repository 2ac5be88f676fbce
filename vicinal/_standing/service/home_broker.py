"""An owner's own broker, which keeps the owner's requests and decisions from the network's operator."""

import shlex
from collections.abc import Callable
from typing import TYPE_CHECKING

from vicinal._base.spelling import choose_spelling, spell_option
from vicinal._base.system.atomic_files import write_file_durably
from vicinal._base.system.private_folders import make_private_folder
from vicinal._base.user_errors import as_user_error
from vicinal._standing.service.credentials import BrokerLogin, read_login
from vicinal.broker import access
from vicinal.broker.embedded import EmbeddedBroker, PortInUse
from vicinal.broker.transport import Address, BrokerError
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

HOME_LOGIN_FILE = "home.login"
DEFAULT_HOME_PORT = 1884  # the network's broker may have MQTT's usual port on the same machine
_DEFAULT_ADDRESS = Address("127.0.0.1", DEFAULT_HOME_PORT)
# An agent reaches a broker that listens on all interfaces through the loopback.
_LOOPBACK_OF = {"0.0.0.0": "127.0.0.1", "::": "::1"}


async def serve_home_broker(state: Path, listen: str, port: int, report: Callable[[str], None]) -> None:
    """Run a broker that admits only the login in a state folder, until cancelled. Restart it if it fails.

    Args:
        state: the agent's state folder. The login is created there at the first start.
        report: called with a line of text after each start and failure.
    Raises:
        UserError: if the broker cannot be started.
    """
    if not 1 <= port <= 65535:
        raise UserError(f"--port {port}: expected 1 to 65535")
    login = _create_login_if_missing(state / HOME_LOGIN_FILE)
    grant = access.Grant(login.user, login.password, publish=("#",), subscribe=("#",))
    options = format_home_options(state, Address(_LOOPBACK_OF.get(listen, listen), port))
    with as_user_error(BrokerError):
        try:
            while True:
                async with EmbeddedBroker([grant], port=port, host=listen) as broker:
                    report(f"serving on {listen}; start the agent with {options}")
                    report(f"restarting the broker, because {await broker.wait_ended()}")
        except PortInUse as error:
            raise UserError(f"{error}; choose another with --port") from None


def advise_home_broker(state: Path) -> str:
    """Return the two ways to have an owner's topics in a network with keys."""
    options = choose_spelling(
        command=format_home_options(state),
        python=f"home_broker='{_DEFAULT_ADDRESS}', home_credentials={str(state / HOME_LOGIN_FILE)!r}",
    )
    return (
        f"Run a broker of your own with `{format_home_command(state)}`, and give the agent {options}. "
        f"If the operator may read and set your requests, give it {spell_option('trust_operator', True)}"
    )


def format_home_command(state: Path) -> str:
    """Return the command that runs a home broker for the agent with this state folder."""
    return shlex.join(["vicinal", "network", "home-broker", "--state", str(state)])


def format_home_options(state: Path, address: Address = _DEFAULT_ADDRESS) -> str:
    """Return the options of ``vicinal agent`` for that broker, by default at its usual address."""
    return shlex.join(["--home-broker", str(address), "--home-credentials", str(state / HOME_LOGIN_FILE)])


def _create_login_if_missing(path: Path) -> BrokerLogin:
    try:
        make_private_folder(path.parent)
        if not path.exists():
            write_file_durably(path, BrokerLogin("owner", access.new_password()).as_toml().encode(), 0o600)
    except OSError as error:
        raise UserError(f"{path.parent}: {error.strerror}; expected a folder that can be written") from None
    return read_login(path)
