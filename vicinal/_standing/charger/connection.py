"""The central system's side of one OCPP 1.6J connection: answer the charger's requests and send our own."""

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from ocpp.exceptions import OCPPError, UnknownCallErrorCodeError
from ocpp.messages import Call, unpack
from ocpp.v16 import ChargePoint, call, call_result

from vicinal._standing.charger.profiles import format_timestamp

if TYPE_CHECKING:
    from websockets.asyncio.server import ServerConnection

# The libraries log every message and every fault of the peer. That reaches only programs that ask for it.
LIBRARY_LOG = logging.getLogger("vicinal.ocpp")
LIBRARY_LOG.addHandler(logging.NullHandler())
_RESPONSE_SECONDS = 10
# The charger sets its clock from the answers to its heartbeats.
_HEARTBEAT_SECONDS = 60
# The pause after each message, in seconds, so that a charger that floods the agent cannot delay its votes.
_MESSAGE_PAUSE = 0.005
# Answers that nobody waits for stay queued until the next request. Further ones are dropped.
_ANSWER_BACKLOG = 16
# The response to each request that needs no decision. Every card is accepted.
_FIXED_RESPONSES: dict[str, dict[str, object]] = {
    "Authorize": {"id_tag_info": {"status": "Accepted"}},
    "DataTransfer": {"status": "UnknownVendorId"},
    "DiagnosticsStatusNotification": {},
    "FirmwareStatusNotification": {},
    "MeterValues": {},
    "StatusNotification": {},
    "StopTransaction": {},
}


class ChargerConnection:
    """One charger's connection.

    Requests from the charger are not validated against the schemas, because many chargers violate them in
    harmless ways, and repeat a request for as long as it is refused. Nor are their settings, because one slip
    would discard the whole answer.

    Args:
        name: the charger's identity.
        socket: its WebSocket.
        clock: returns Unix time.
    Attributes:
        heard_at: the Unix time of the charger's latest message.
    """

    def __init__(self, name: str, socket: ServerConnection, clock: Callable[[], float]) -> None:
        self.name = name
        self._socket = socket
        self._clock = clock
        self.heard_at = clock()
        self._requests: deque[tuple[str, dict[str, Any]]] = deque()
        self._peer = ChargePoint(name, socket, _RESPONSE_SECONDS, LIBRARY_LOG)
        for action in (*_FIXED_RESPONSES, "BootNotification", "Heartbeat", "StartTransaction"):
            self._peer.route_map[action] = {
                "_on_action": self._create_handler(action),
                "_skip_schema_validation": True,
            }

    async def receive(
        self, on_request: Callable[[str, dict[str, Any]], None], on_malformed: Callable[[], None]
    ) -> None:
        """Handle messages until the connection closes. Call ``on_request`` with the action and payload of
        each request, after it has been answered. ``StartTransaction`` has the id that it was given.
        """
        async for text in self._socket:
            self.heard_at = self._clock()
            if self._is_expected(text):
                await self._peer.route_message(text)
            else:
                on_malformed()
            while self._requests:
                on_request(*self._requests.popleft())
            await asyncio.sleep(_MESSAGE_PAUSE)

    def abort(self) -> None:
        """Drop the connection without waiting for the charger."""
        self._socket.transport.abort()

    def _is_expected(self, text: str | bytes) -> bool:
        try:
            message = unpack(text)
        except OCPPError, RecursionError, ValueError:
            return False
        if isinstance(message, Call):
            # The shallow nesting of OCPP messages keeps the library's recursive conversions safe.
            flat = _nesting(message.payload, 8) < 8
            return isinstance(message.action, str) and isinstance(message.payload, dict) and flat
        return bool(self._peer._response_queue.qsize() < _ANSWER_BACKLOG)

    def _create_handler(self, action: str) -> Callable[..., object]:
        def handle(**payload: Any) -> object:
            response = self._respond(action)
            self._requests.append((action, payload | response if action == "StartTransaction" else payload))
            return getattr(call_result, action)(**response)

        return handle

    def _respond(self, action: str) -> dict[str, object]:
        now = self._clock()
        if action == "BootNotification":
            return {
                "current_time": format_timestamp(now),
                "interval": _HEARTBEAT_SECONDS,
                "status": "Accepted",
            }
        if action == "Heartbeat":
            return {"current_time": format_timestamp(now)}
        if action == "StartTransaction":
            return {"transaction_id": int(now) % 2**31, **_FIXED_RESPONSES["Authorize"]}
        return _FIXED_RESPONSES[action]

    async def request(self, action: str, **payload: object) -> str | None:
        """Send a request. Return the status of the answer, the name of its error, or None if none came."""
        try:
            return str((await self._peer.call(getattr(call, action)(**payload), suppress=False)).status)
        except TimeoutError:
            return None
        except (OCPPError, UnknownCallErrorCodeError, RecursionError) as error:
            return type(error).__name__

    async def read_setting(self, key: str) -> str:
        """Return the value of a configuration key, or "" if the charger does not report it."""
        try:
            request = call.GetConfiguration([key])
            answer = await self._peer.call(request, suppress=False, skip_schema_validation=True)
            values = {str(entry["key"]).lower(): entry.get("value", "") for entry in answer.configuration_key}
        except TimeoutError, OCPPError, UnknownCallErrorCodeError, RecursionError:
            return ""
        except AttributeError, KeyError, TypeError:  # the answer has another structure
            return ""
        return str(values.get(key.lower(), "")).strip()


def _nesting(data: object, limit: int) -> int:
    """Return how deeply lists and objects are nested in JSON data, but at most ``limit``."""
    if not limit or not isinstance(data, dict | list):
        return 0
    items = data.values() if isinstance(data, dict) else data
    return 1 + max((_nesting(item, limit - 1) for item in items), default=0)
