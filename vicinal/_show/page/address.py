"""The address at which the page is served: its port, and the token that its server asks for."""

import os
import secrets

DEFAULT_PAGE_PORT = 8230
# Docker Compose publishes the page of a project on the port in this variable instead.
PAGE_PORT_VARIABLE = "VICINAL_PAGE_PORT"
# A container passes its token to each new server in this variable, because all users can read arguments.
TOKEN_VARIABLE = "VICINAL_PAGE_TOKEN"


def draw_token() -> str:
    """Return a new token."""
    return secrets.token_hex(16)


def format_address(host: str, port: int, token: str) -> str:
    """Return the address that opens a page."""
    return f"http://{host}:{port}/?token={token}"


def format_published_address(port: int, token: str) -> str:
    """Return the address that opens, from outside its container, a page that listens on this port."""
    published = os.environ.get(PAGE_PORT_VARIABLE, "")
    if published.isdecimal() and int(published):  # with 0, Docker chooses one, which a container cannot know
        port = int(published)
    return format_address("127.0.0.1", port, token)
