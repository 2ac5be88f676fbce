"""Brokers and processes for the tests of connected nodes."""

import pytest

from tests.broker.conftest import library, server  # noqa: F401 (fixtures)
from tests.deploy.connect.plant import Plant, Programs


@pytest.fixture
async def plant(server):  # noqa: F811
    """Yield a network on each kind of broker."""
    async with Plant(server) as plant:
        yield plant


@pytest.fixture
async def nats():
    """Yield a network for claims that do not depend on the broker."""
    async with Plant("nats") as plant:
        yield plant


@pytest.fixture
async def programs(tmp_path):
    programs = Programs(tmp_path)
    yield programs
    await programs.stop()


@pytest.fixture
def quick(monkeypatch):
    """Wait for no objection, since the test has no two nodes with one id."""
    monkeypatch.setattr("vicinal.node._process.async_agents.connected.claim._OBJECTION_SECONDS", 0)
