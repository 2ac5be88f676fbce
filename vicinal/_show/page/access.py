"""Who may read the page: only a browser on this machine that has the server's token.

Only loopback names are accepted in the ``Host`` header, which stops other websites from reading the data
through DNS rebinding. The token stops the machine's other users. Cross-origin access is not allowed.

The token is in the query of each request for data. It is in no cookie, because a browser sends those to every
port of a host. The page's own files need no token, so that a tab can be reloaded without it in its address.
"""

import re
import secrets
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Message, Receive, Scope, Send

_LOCAL_HOST = re.compile(r"(?:127\.0\.0\.1|localhost|\[::1\])(?::[0-9]+)?")
_HEADERS = {
    "cache-control": "no-store",
    "content-security-policy": "default-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; "
    "frame-ancestors 'none'; base-uri 'none'; form-action 'none'",
    "cross-origin-resource-policy": "same-origin",
    "cross-origin-opener-policy": "same-origin",
    "referrer-policy": "no-referrer",
    "x-content-type-options": "nosniff",
}
_WHERE_TO_FIND_THE_ADDRESS = """\
This page of vicinal needs its token, which is new for each server.
Open the whole address that the server has printed after "page:". It ends in ?token=...
Under Docker Compose, "docker compose logs page" shows it.
"""


def restrict_access(inner: ASGIApp, token: str) -> ASGIApp:
    """Wrap an application to answer only local requests, and to give data only for the token."""
    from starlette.requests import Request
    from starlette.responses import PlainTextResponse

    extra = [(name.encode(), value.encode()) for name, value in _HEADERS.items()]

    async def guard(scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope)
        has_token = secrets.compare_digest(request.query_params.get("token", "").encode(), token.encode())
        answer = inner
        if not _LOCAL_HOST.fullmatch(request.headers.get("host", "").lower()):
            answer = PlainTextResponse("this page is for this machine only\n", 421)
        elif not (has_token or _is_file_of_page(scope["path"])):
            answer = PlainTextResponse(_WHERE_TO_FIND_THE_ADDRESS, 403)

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                message = {**message, "headers": [*message["headers"], *extra]}
            await send(message)

        await answer(scope, receive, send_with_headers)

    return guard


def _is_file_of_page(path: str) -> bool:
    """Return whether a path leads to HTML, a script or a style, which are the same for all runs."""
    return path.startswith("/static/") or path.endswith("/")
