"""Who may read the page: only a browser on this machine that has the server's token.

Only loopback names are accepted in the ``Host`` header, which stops other websites from reading the data
through DNS rebinding. The token stops the machine's other users. Cross-origin access is not allowed.
"""

import re
import secrets
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Message, Receive, Scope, Send

_LOCAL_HOST = re.compile(r"(?:127\.0\.0\.1|localhost|\[::1\])(?::(?P<port>[0-9]+))?")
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
    """Wrap an application to answer only local requests that have the token, in the address or a cookie."""
    from starlette.requests import Request
    from starlette.responses import PlainTextResponse

    def is_token(given: str) -> bool:
        return secrets.compare_digest(given.encode(), token.encode())

    async def guard(scope: Scope, receive: Receive, send: Send) -> None:
        request, headers, answer = Request(scope), dict(_HEADERS), inner
        host = _LOCAL_HOST.fullmatch(request.headers.get("host", "").lower())
        if host is None:
            answer = PlainTextResponse("this page is for this machine only\n", 421)
        else:
            # All ports of a host share its cookies. A container's own port may not be the browser's.
            cookie = f"vicinal-{host['port'] or 80}"
            if is_token(request.query_params.get("token", "")):
                # With "Strict", a page that a notebook's link has opened could not be reloaded.
                headers["set-cookie"] = f"{cookie}={token}; Path=/; HttpOnly; SameSite=Lax"
            elif not is_token(request.cookies.get(cookie, "")):
                answer = PlainTextResponse(_WHERE_TO_FIND_THE_ADDRESS, 403)

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                extra = [(name.encode(), value.encode()) for name, value in headers.items()]
                message = {**message, "headers": [*message["headers"], *extra]}
            await send(message)

        await answer(scope, receive, send_with_headers)

    return guard
