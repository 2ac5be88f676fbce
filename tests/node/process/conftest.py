import pytest

from tests.node.process.memory_broker import MemoryBroker


@pytest.fixture(autouse=True)
def broker(monkeypatch):
    """Return the broker in memory that takes the place of every host's network."""
    broker = MemoryBroker()
    monkeypatch.setattr("vicinal.node._process.host.ReconnectingConnection", broker.create_connection)
    monkeypatch.setattr("vicinal.broker._probe.BrokerProbe.find_size_limit", broker.find_size_limit)
    return broker
