"""Test, without a broker, how an agent handles messages from its owner and communicates with the owner's
devices.
"""

import asyncio
import json
import time
from types import SimpleNamespace

import pytest

from tests.standing.service.conftest import Feed
from vicinal import Schedule
from vicinal._standing.service.devices import AttachedDevices
from vicinal._standing.service.owner_messages import parse_acknowledgement, parse_input
from vicinal._standing.service.owner_topics import OwnerTopics
from vicinal._standing.topics import MemberTopics

TOPICS = MemberTopics("garage", "b")


def connect(set_input=None):
    sent = []
    connection = SimpleNamespace(publish=lambda topic, payload, retain=False: sent.append((topic, payload)))
    return OwnerTopics(TOPICS, connection, set_input, None), sent


@pytest.mark.parametrize(
    ("payload", "cause"),
    [
        (b"12", "JSON object"),
        (b'{"a": 1, "a": 2}', "twice"),
        (b"\xe4", "UTF-8"),
        (b"[" * 60_000, "JSON object"),
    ],
    ids=range(4),
)
def test_a_malformed_input_is_refused_with_the_cause(payload, cause):
    with pytest.raises(ValueError, match=cause):
        parse_input(payload)


@pytest.mark.parametrize("payload", [b"7-x", b'"7-x"\r\n', b' {"id": "7-x", "steps": []}'])
def test_an_acknowledgement_may_be_text_or_json(payload):
    assert parse_acknowledgement(payload) == "7-x"


async def test_a_flood_of_inputs_is_thinned_out_and_the_newest_applies():
    applied = Feed()
    owner, sent = connect(applied.add)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(owner.process_inputs())
        for sigma in range(10_000):
            owner.deliver(TOPICS.set_input, b'{"sigma": %d}' % sigma)
        await applied.until("9999")
        task.cancel()
    owner.make_input_replier()(accepted=True)
    assert (len(applied.items), json.loads(sent[-1][1])["skipped"]) == (4, 9996)


async def test_a_slow_answer_does_not_replace_the_answer_to_a_later_input():
    owner, sent = connect()
    first, second = owner.make_input_replier(), owner.make_input_replier()
    second(accepted=False)
    first(accepted=True)
    assert [json.loads(payload)["accepted"] for _, payload in sent] == [False]


async def test_a_stopping_agent_leaves_the_lowest_remaining_limit_of_each_resource():
    owner, sent = connect()
    later = time.time() + 3600
    owner.publish_schedule(
        Schedule("1-x", 1, ((0, (0, 0)), (1, (9, 1)), (later, (3, 8)), (later + 1, (6, 6))))
    )
    owner.close()
    assert [payload for topic, payload in sent if topic == TOPICS.limit] == [b"[9, 1]", b"[3, 1]"]


async def test_an_outdated_last_will_is_corrected_only_while_the_agent_runs():
    owner, sent = connect()
    for change in (owner.publish_all, owner.close):
        change()
        owner.deliver(TOPICS.availability, b"offline")
    assert [payload for _, payload in sent] == [b"online", b"online", b"offline"]


async def test_a_schedule_counts_only_once_both_kinds_of_device_have_it():
    acknowledged, problems = Feed(), Feed()
    results = iter([asyncio.Future(), None])  # the first call hangs
    devices = AttachedDevices(
        lambda _: next(results), True, 0.01, acknowledged.add, lambda *each: problems.add(each), on_found=None
    )
    async with asyncio.TaskGroup() as group:
        task = group.create_task(devices.deliver_schedules())
        devices.queue_schedule(Schedule("1-x", 1, ()))
        devices.receive_acknowledgement(b"1-x")
        await problems.until("did not return")
        devices.queue_schedule(Schedule("2-x", 2, ()))
        await problems.until(lambda problem: problem == ("on_schedule", None))
        task.cancel()
    assert acknowledged.items == []
    devices.receive_acknowledgement(b"2-x")
    assert acknowledged.items == ["2-x"]


async def test_an_undeclared_device_is_attached_by_its_first_valid_acknowledgement():
    events, problems = [], {}
    devices = AttachedDevices(
        None, False, 1, events.append, problems.__setitem__, on_found=lambda: events.append("found")
    )
    devices.receive_acknowledgement(b"\xff")
    assert (devices.attached, bool(problems["schedule/ack"])) == (False, True)
    for schedule_id in (b"1-x", b"2-x"):
        devices.receive_acknowledgement(schedule_id)
    assert (devices.attached, events) == (True, ["found", "1-x", "2-x"])
