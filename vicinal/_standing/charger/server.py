"""The WebSocket server to which a charger connects."""

import base64
import contextlib
import hmac
import re
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import TYPE_CHECKING
from urllib.parse import unquote

from websockets.asyncio.server import serve
from websockets.typing import Subprotocol

from vicinal._standing.charger.connection import LIBRARY_LOG
from vicinal.errors import UserError

if TYPE_CHECKING:
    from websockets.asyncio.server import Server, ServerConnection
    from websockets.http11 import Request, Response

    from vicinal._standing.charger.settings import ChargerSettings

# A larger message closes the connection.
MAX_CHARGER_MESSAGE_BYTES = 65_536
_NAME = re.compile(r"[ -9;-~]{1,64}")
_PROTOCOL = Subprotocol("ocpp1.6")


async def start_server(
    settings: ChargerSettings,
    connected_name: Callable[[], str | None],
    handle: Callable[[str, ServerConnection], Awaitable[None]],
    on_refused: Callable[[str], object],
) -> Server:
    """Listen for a charger that knows the password.

    Args:
        connected_name: returns the identity of the charger that is connected, if any.
        handle: serves a connection, given the charger's identity.
        on_refused: is called with the reason why a connection was refused.
    Raises:
        UserError: if the address cannot be used.
    """

    def admit(socket: ServerConnection, request: Request) -> Response | None:
        name = _charger_name(request)
        offered = ",".join(request.headers.get_all("Sec-WebSocket-Protocol"))
        if not _has_password(request, settings.password):
            status = HTTPStatus.UNAUTHORIZED
            reason = "the password is missing or wrong"
        elif not _NAME.fullmatch(name):
            status = HTTPStatus.NOT_FOUND
            reason = "the URL must end with a name of up to 64 ASCII characters"
        elif offered and "ocpp1.6" not in offered:
            status = HTTPStatus.BAD_REQUEST
            reason = "the charger must use OCPP 1.6J"
        elif connected_name() not in (None, name):
            status = HTTPStatus.CONFLICT
            reason = "another charger is connected; each needs its own agent"
        else:
            return None
        on_refused(reason)
        response = socket.respond(status, f"{reason}\n")
        if status == HTTPStatus.UNAUTHORIZED:
            response.headers["WWW-Authenticate"] = 'Basic realm="vicinal"'
        return response

    async def serve_charger(socket: ServerConnection) -> None:
        assert socket.request is not None
        await handle(_charger_name(socket.request), socket)

    try:
        return await serve(
            serve_charger,
            settings.host,
            settings.port,
            process_request=admit,
            select_subprotocol=lambda _, offered: _PROTOCOL if _PROTOCOL in offered else None,
            ping_interval=None,  # some chargers answer no ping; see ``ChargerSession.check_alive``
            compression=None,
            max_size=MAX_CHARGER_MESSAGE_BYTES,
            close_timeout=1,
            server_header=None,
            logger=LIBRARY_LOG,
        )
    except (OSError, UnicodeError) as error:
        raise UserError(
            f"--ocpp: cannot listen on {settings.host}, port {settings.port} ({error}); "
            "expected an address of this machine and a free port"
        ) from None


def _charger_name(request: Request) -> str:
    return unquote(request.path.partition("?")[0].rstrip("/").rpartition("/")[2]) or "charger"


def _has_password(request: Request, password: str) -> bool:
    """Check HTTP basic authentication, with any user name. Some chargers take their ``AuthorizationKey`` as
    hexadecimal and send the decoded bytes, so that form is accepted too.
    """
    forms = [password.encode()]
    with contextlib.suppress(ValueError):
        forms.append(bytes.fromhex(password))
    try:
        (header,) = request.headers.get_all("Authorization")
        scheme, encoded = header.split()
        received = base64.b64decode(encoded, validate=True).partition(b":")[2]
    except ValueError:
        return False
    return scheme.lower() == "basic" and any(hmac.compare_digest(received, form) for form in forms)
