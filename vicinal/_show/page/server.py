"""A read-only HTTP server that shows runs and ledgers to browsers on this machine."""

import asyncio
import contextlib
import json
import os
import re
import socket
from collections.abc import Awaitable, Callable, Mapping
from importlib import resources
from typing import TYPE_CHECKING, Protocol, runtime_checkable

from vicinal._base.spelling import spell_option
from vicinal._base.system.installation import install_extra_command
from vicinal._base.system.portability import is_posix
from vicinal._show.page.access import restrict_access
from vicinal._show.page.address import TOKEN_VARIABLE, draw_token, format_address, format_published_address
from vicinal._show.page.event_stream import UpdateBroadcaster, encode_frames, initial_page_data
from vicinal._show.page.gallery import RunGallery, describe_listed_curve
from vicinal._show.page.run_follower import RunFollower
from vicinal.errors import UserError

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response
    from starlette.types import ASGIApp

MISSING_PACKAGES_MESSAGE = f"the page needs Starlette and uvicorn: {install_extra_command('page')}"
_RUN_HAS_GONE = "This run is no longer served. Reload the page to see the run that has replaced it.\n"
_CONTENT_TYPES = {".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml"}


@runtime_checkable
class LedgerSource(Protocol):
    """A reader of a standing network's ledgers, which supplies the data of the ledger page."""

    def read(
        self, name: str | None, intervals: int, until: int | None, known: str
    ) -> Mapping[str, object] | None:
        """Return the page's data, or None if it has not changed since the version ``known``."""


def open_listening_socket(host: str, port: int) -> socket.socket:
    """Return a listening socket.

    Args:
        host: a local address; 127.0.0.1 except in a container.
        port: the port; 0 selects a free one.

    Raises:
        UserError: if the port is in use or binding it is not permitted.
    """
    sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    # Allow reuse of a port that still has connections in TIME_WAIT, as uvicorn does. Do not set the option on
    # Windows, where it would let two servers share one port.
    if is_posix():
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        sock.bind((host, port))
        sock.listen(64)
    except OSError as error:
        sock.close()
        raise UserError(
            f"port {port} at {host}: {error.strerror or error}; choose a free port, or "
            f"{spell_option('port', 0)} for any"
        ) from None
    return sock


def socket_url(sock: socket.socket, token: str) -> str:
    """Return the URL that opens the page on this socket."""
    address, port = sock.getsockname()[:2]
    if address == "0.0.0.0":
        return format_published_address(port, token)
    return format_address(address, port, token)


def create_application(home: UpdateBroadcaster | RunGallery | LedgerSource) -> ASGIApp:
    """Create the ASGI application.

    Args:
        home: one run, a folder of them, or the ledgers of a standing network.
    Raises:
        UserError: if Starlette is not installed.
    """
    try:
        from starlette.applications import Starlette
        from starlette.responses import PlainTextResponse, Response, StreamingResponse
        from starlette.routing import Route
    except ImportError:
        raise UserError(MISSING_PACKAGES_MESSAGE) from None

    static = resources.files("vicinal._show.page") / "static"

    def plain(content: object) -> Response:
        return Response(json.dumps(content, allow_nan=False), media_type="application/json")

    def with_requested_run(
        answer: Callable[[UpdateBroadcaster], Response],
    ) -> Callable[[Request], Awaitable[Response]]:
        """Wrap ``answer`` in a request handler that first looks up the requested run.

        A tab gives the id of its run, and is refused if another run has taken that place.
        """

        async def found(request: Request) -> Response:
            assert not isinstance(home, LedgerSource)
            try:
                broadcaster = (
                    await home.open_by_name(request.path_params["run"])
                    if isinstance(home, RunGallery)
                    else home
                )
            except UserError as error:
                return PlainTextResponse(f"{error}\n", 422)
            if broadcaster is None:
                return PlainTextResponse("no such run\n", 404)
            if request.query_params.get("run") not in (None, broadcaster.follower.scene.facts["run"]):
                return PlainTextResponse(_RUN_HAS_GONE, 410)
            return answer(broadcaster)

        return found

    def private(broadcaster: UpdateBroadcaster) -> Response:
        private_inputs = broadcaster.follower.scene.private
        if private_inputs is not None:
            return plain(private_inputs)
        return PlainTextResponse("this run has no private data\n", 404)

    def events(broadcaster: UpdateBroadcaster) -> Response:
        return StreamingResponse(broadcaster.events(), media_type="text/event-stream")

    def frames(broadcaster: UpdateBroadcaster) -> Response:
        return Response(encode_frames(broadcaster.follower), media_type="application/octet-stream")

    async def trace(request: Request) -> Response:
        known = request.query_params.get("known", "")
        return await with_requested_run(lambda run: plain(run.follower.read_trace(known)))(request)

    async def asset(request: Request) -> Response:
        name = request.path_params.get("name", "index.html")
        parts = name.split("/")
        media_type = _CONTENT_TYPES.get(f".{name.rpartition('.')[2]}")
        file = static.joinpath(*parts)
        if media_type is None or any(part in ("", ".", "..") for part in parts) or not file.is_file():
            return PlainTextResponse("no such file\n", 404)
        return Response(file.read_bytes(), media_type=media_type)

    async def runs(request: Request) -> Response:
        assert isinstance(home, RunGallery)
        rows = await asyncio.to_thread(home.summary_rows)
        return plain({"folder": str(home.folder), "runs": rows})

    async def served(request: Request) -> Response:
        assert isinstance(home, UpdateBroadcaster)
        facts = home.follower.scene.facts
        return plain({"run": facts["run"], "title": facts["title"] or facts["scenario"]})

    async def overview(request: Request) -> Response:
        name = "ledger.html" if isinstance(home, LedgerSource) else "runs.html"
        return Response((static / name).read_bytes(), media_type="text/html")

    async def ledger(request: Request) -> Response:
        assert isinstance(home, LedgerSource)
        query = request.query_params
        numbers = {key: query[key] for key in ("intervals", "until") if key in query}
        if not all(re.fullmatch("[0-9]{1,15}", text) for text in numbers.values()):
            return PlainTextResponse("intervals and until must be whole numbers\n", 400)
        intervals = int(numbers.get("intervals", 1))
        until = int(numbers["until"]) if "until" in numbers else None
        try:
            page_data = await asyncio.to_thread(
                home.read, query.get("member"), intervals, until, query.get("known", "")
            )
        except UserError as error:
            return PlainTextResponse(f"{error}\n", 422)
        return plain(page_data)

    if isinstance(home, LedgerSource):
        routes = [Route("/static/{name:path}", asset), Route("/", overview), Route("/ledger", ledger)]
        return Starlette(routes=routes)
    is_gallery = isinstance(home, RunGallery)
    prefix = "/runs/{run}" if is_gallery else ""
    routes = [
        Route("/static/{name:path}", asset),
        Route(f"{prefix}/", asset),
        Route(
            f"{prefix}/run",
            with_requested_run(lambda broadcaster: plain(initial_page_data(broadcaster.follower))),
        ),
        Route(f"{prefix}/frames", with_requested_run(frames)),
        Route(f"{prefix}/links", with_requested_run(lambda broadcaster: plain(broadcaster.follower.links))),
        Route(
            f"{prefix}/distance",
            with_requested_run(lambda broadcaster: plain(describe_listed_curve(broadcaster.follower))),
        ),
        Route(f"{prefix}/trace", trace),
        Route(f"{prefix}/private", with_requested_run(private)),
        Route(f"{prefix}/events", with_requested_run(events)),
    ]
    if is_gallery:
        routes += [Route("/", overview), Route("/runs", runs)]
    else:
        routes.append(Route("/served", served))
    return Starlette(routes=routes)


async def serve_until_cancelled(
    shown: RunFollower | UpdateBroadcaster | RunGallery | LedgerSource,
    sock: socket.socket,
    ready: Callable[[str], None],
    token: str | None = None,
) -> None:
    """Serve the page until cancelled.

    Args:
        shown: an opened run or its broadcaster, a folder of runs, or ledgers.
        sock: a listening socket.
        ready: called with the URL once browsers can connect.
        token: what a browser must know. By default it is that of this container, or else a new one.

    Raises:
        UserError: if uvicorn or Starlette is not installed.
    """
    try:
        import uvicorn
    except ImportError:
        raise UserError(MISSING_PACKAGES_MESSAGE) from None
    content_source = UpdateBroadcaster(shown) if isinstance(shown, RunFollower) else shown
    token = token or os.environ.get(TOKEN_VARIABLE) or draw_token()
    config = uvicorn.Config(
        restrict_access(create_application(content_source), token),
        log_config=None,
        access_log=False,
        lifespan="off",
        ws="none",
        # Browsers never close their event streams, so do not wait long for them.
        timeout_graceful_shutdown=1,
        server_header=False,
    )

    server = uvicorn.Server(config)
    # The command handles signals itself, so disable uvicorn's handlers.
    object.__setattr__(server, "capture_signals", contextlib.nullcontext)
    async with asyncio.TaskGroup() as group:
        serving = group.create_task(server.serve(sockets=[sock]), name="page-server")
        helpers = []
        if isinstance(content_source, UpdateBroadcaster):
            helpers = [
                group.create_task(content_source.push_periodically(), name="page-push"),
                group.create_task(content_source.follower.follow(), name="page-follow"),
            ]
        ready(socket_url(sock, token))
        try:
            await asyncio.shield(serving)
        finally:
            server.should_exit = True
            for helper in helpers:
                helper.cancel()
            if isinstance(content_source, RunGallery):
                await content_source.close()
            elif isinstance(content_source, UpdateBroadcaster):
                content_source.close()
            # The group would cancel the server, whose open requests would then end with tracebacks.
            await asyncio.wait([serving])
