"""Test clients that connect to a deployment's broker with its generated credentials."""

import asyncio
import json
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Self

from tests.deploy.deployment import WAIT
from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import Address

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.deploy.deployment import Deployment


def address_of(deployment: Deployment, service: str, user: str | None = None) -> Address:
    """Return the broker's address with the credentials of a Compose service. The recorder service has several
    broker users, and ``user`` selects one of them.
    """
    access = json.loads((deployment.project.out / "secrets" / f"{service}.json").read_text())
    credentials = access["agents"][0]["access"] if user is None else access[user]
    address = Address.at(access["broker"], credentials["user"], credentials["password"])
    ca = str(deployment.project.out / "secrets" / "ca.pem")
    return replace(address, host="localhost", port=deployment.ports[8883], ca=ca)


def guest_address(deployment: Deployment) -> Address:
    """Return the address and credentials with which an external (guest) client connects to the broker."""
    password = (deployment.project.out / "secrets" / "guest-password").read_text()
    address = address_of(deployment, "recorder", "judge")
    return replace(address, port=deployment.ports[8884], user="guest", password=password)


class RecordingClient:
    """An MQTT test client that stores the messages it receives.

    Attributes:
        heard: the latest payload of each topic.
        lost: the reasons for any connection losses.
    """

    def __init__(self, address: Address, client_id: str | None = None) -> None:
        self.heard: dict[str, bytes] = {}
        self.lost: list[str] = []
        self._changed = asyncio.Event()
        name = client_id or str(address.user)
        self.transport = make_transport("builtin", address, name, self._hear, self.lost.append)

    async def __aenter__(self) -> Self:
        await self.transport.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.transport.close()

    def _hear(self, topic: str, payload: bytes) -> None:
        self.heard[topic] = payload
        self._changed.set()

    async def until(self, condition: Callable[[], Any], within: float = WAIT) -> None:
        """Wait until ``condition`` holds, testing it after each received message."""
        async with asyncio.timeout(within):
            while not condition():
                self._changed.clear()
                await self._changed.wait()

    async def until_heard(self, topic: str, payload: bytes) -> None:
        """Wait until the latest message received on ``topic`` equals ``payload``."""
        await self.until(lambda: self.heard.get(topic) == payload)
