"""Test what an agent without a runner says while it waits."""

from types import SimpleNamespace

import pytest

from vicinal.broker.transport import Address
from vicinal.node._process.wait_notices import WaitNotices


class Process:
    """The agents a and b of one process. ``a`` waits for the agents in ``awaited``."""

    def __init__(self):
        self.awaited = ["b", "c"]
        self.driver = SimpleNamespace(round=0, is_asynchronous=False)
        self.connection = SimpleNamespace(is_open=True)
        hosted = SimpleNamespace(
            driver=self.driver, progress_report=lambda agent: {"waiting_for": self.awaited * (agent == "a")}
        )
        self._printed = []
        outlets = dict.fromkeys("ab", (hosted, self.connection))
        self._notices = WaitNotices(outlets, "r", Address("lab", 1883, "ann", "secret"), self._printed.append)

    def notices_at(self, *times):
        self._printed.clear()
        for now in times:
            self._notices.check(now)
        return self._printed


@pytest.fixture
def process():
    return Process()


def test_a_neighbour_elsewhere_is_named_once_after_ten_seconds(process):
    assert process.notices_at(100, 109.9) == []
    assert process.notices_at(110, 111, 500) == ["waiting for neighbour c in the run r"]
    process.awaited = ["d"]
    assert process.notices_at(501) == ["waiting for neighbour d in the run r"]
    process.driver.round = 1
    assert process.notices_at(502, 511) == ["no longer waiting"]


def test_a_lost_broker_is_named_instead_even_if_the_agents_advance(process):
    process.connection.is_open = False
    assert process.notices_at(0) == []
    process.driver.round = 7
    assert process.notices_at(10) == [
        "waiting for the broker at mqtt://lab:1883; check that it runs, and that this is its address"
    ]
    process.connection.is_open = True
    assert process.notices_at(11, 20) == ["connected to the broker"]


def test_agents_that_need_nobody_say_nothing(process):
    process.awaited = []
    assert process.notices_at(0, 100) == []


def test_a_missing_neighbour_is_named_in_asynchronous_mode_although_the_ticks_go_on(process):
    process.driver.is_asynchronous = True
    assert process.notices_at(0) == []
    process.driver.round = 500
    assert process.notices_at(10) == ["waiting for neighbour c in the run r"]
