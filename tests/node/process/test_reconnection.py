"""Test a connection's retries and its notices about losses. All time is virtual."""

import asyncio

import numpy as np
import pytest

from tests.node.process.memory_broker import ADDRESS
from tests.node.process.virtual_time import in_virtual_time
from vicinal.broker.transport import BrokerRefused, BrokerUnreachable


class StillStarting(BrokerRefused):
    transient = True


def keep_connected(broker, on_message=print, **options):
    connection = broker.create_connection("builtin", ADDRESS, "a", on_message)
    return connection, asyncio.create_task(connection.keep(["t"], lambda: None, **options))


@pytest.mark.parametrize(("error", "patient"), [(BrokerUnreachable, False), (BrokerRefused, True)])
@in_virtual_time
async def test_a_refusal_or_an_impatient_first_attempt_is_final(broker, error, patient):
    broker.refusals = [error()]
    with pytest.raises(error):
        await keep_connected(broker, patient=patient)[1]
    assert broker.clients == []


@in_virtual_time
async def test_pauses_double_up_to_a_second_until_a_connection_has_lasted(broker):
    broker.refusals = [BrokerUnreachable(), StillStarting()] * 3
    keep_connected(broker, patient=True)
    for seconds in (3, 3, 0.5):
        await asyncio.sleep(seconds)
        broker.disconnect()
    await asyncio.sleep(1)
    assert np.diff(broker.attempts[:7]) == pytest.approx([0.05, 0.1, 0.2, 0.4, 0.8, 1])
    assert broker.attempts[7:] == [3 + 1, 6 + 0.05, 6.5 + 0.1]
    assert len(broker.clients) == 1


@in_virtual_time
async def test_the_third_quick_loss_in_a_row_is_reported_with_the_largest_message(broker):
    reasons = []
    notices = []
    connection, _ = keep_connected(broker, on_loss=reasons.append, on_unstable=notices.append)
    for seconds, unstable in [(2, False), (2, False), (20, False), (2, False), (2, True), (2, True)]:
        await asyncio.sleep(seconds)
        for topic, size in [("small", 5), ("large", 789), ("large", 6)]:
            connection.publish(topic, bytes(size))
        broker.disconnect()
        await asyncio.sleep(0.01)
        assert not connection.is_open
        assert len(notices) == connection._unstable == unstable
    assert connection.losses == len(reasons) == 6
    assert "789 bytes, on large" in notices[0]


@in_virtual_time
async def test_retained_messages_can_be_requested_until_the_connection_is_closed(broker):
    received = []
    connection, keeping = keep_connected(broker, lambda topic, payload: received.append(payload))
    await asyncio.sleep(1)
    broker.retained["t"] = b"kept"
    connection.request_retained_messages(["t"])
    await asyncio.sleep(1)
    connection.request_retained_messages(["t"])
    await connection.close()
    assert asyncio.all_tasks() == {asyncio.current_task(), keeping}
    assert not connection.is_open
    await asyncio.sleep(1)
    assert received == [b"kept"]


@in_virtual_time
async def test_a_cancelled_attempt_leaves_no_connection(broker):
    _, keeping = keep_connected(broker)
    await asyncio.sleep(0)
    assert len(broker.clients) == 1
    keeping.cancel()
    await asyncio.wait([keeping])
    assert broker.clients == []
