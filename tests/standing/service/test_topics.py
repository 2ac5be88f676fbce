"""Test an owner's MQTT topics with mosquitto_pub and mosquitto_sub."""

import itertools

import pytest

from tests.standing.service.conftest import confirmed, needs_clients

pytestmark = [pytest.mark.broker, pytest.mark.processes, needs_clients]


@pytest.mark.extended("starts real processes")
async def test_only_the_owner_changes_the_input_and_reads_the_results_over_tls(make_garage, server):
    garage = make_garage(scheme="mqtts")
    await garage.serve(server)
    await garage.publish("a", "b/input/set", '{"sigma": 1, "tag": "from a"}', "--retain")
    for member in "abc":
        await garage.join(member)
    answers, decisions, limits, schedules = [
        await garage.subscribe("b", f"b/{topic}") for topic in ("input", "decision", "limit", "schedule")
    ]
    overheard = await garage.subscribe("a", "b/decision")
    await garage.publish("a", "b/input/set", '{"sigma": 1, "tag": "from a"}')
    await decisions.until(confirmed(members=3, share=6, tag=None))
    await garage.publish("b", "b/input/set", '{"sigma": 11, "tag": "car"}', "-q", "1")
    answer = await answers.until()
    assert (answer["accepted"], answer["stored"], answer["tag"]) == (True, True, "car")
    for text, cause in [
        ("unavailable", "expected a JSON object"),
        ('{"sigam": 3}', "sigam"),
        ('{"sigma": NaN}', "finite"),
        (" " * 70_000, "70,000 bytes"),
    ]:
        await garage.publish("b", "b/input/set", text)
        assert cause in (await answers.until(lambda each: not each["accepted"]))["error"]
    await decisions.skip().until(confirmed(share=8, tag="car"))
    await limits.until(lambda limit: limit == 8)
    await garage.publish("b", "b/input/set", "")
    await decisions.until(confirmed(members=3, share=6, tag=None))

    for each in decisions.items:
        if each["number"] <= answer["first_decision"]:
            assert (each["tag"] == "car") == (each["number"] == answer["first_decision"])
    # The first limit can arrive both as a retained and as a live message.
    assert all(old != new for old, new in itertools.pairwise(limits.items[1:]))
    # A new ledger holds nothing until the first vote. Every later schedule ends at the fallback share.
    ends = [schedule["steps"][-1][1] for schedule in schedules.items]
    assert set(itertools.dropwhile(lambda end: end == 0, ends)) == {6}
    assert overheard.items == []


async def test_a_device_on_the_home_broker_must_acknowledge_before_its_member_votes(make_garage):
    garage, home = make_garage(), make_garage("home", scheme="mqtts")
    await garage.serve()
    await home.serve()
    a = await garage.join(
        "a",
        device=True,
        home_broker=f"mqtts://127.0.0.1:{home.port}",
        home_credentials=home.arguments("a")["credentials"],
        home_ca=home.folder / "ca.pem",
    )
    b, _ = [await garage.join(member) for member in "bc"]
    leaked = await garage.subscribe("a", "a/schedule", wait=False)
    await home.publish("a", "a/input/set", '{"tag": "home"}')
    await garage.publish("a", "a/input/set", '{"tag": "shared"}')
    await a.feed.until(lambda _: "device" in a.problems)
    await b.feed.until(confirmed(members=2, share=4.5))
    assert not any(map(confirmed(), a.feed.items))

    await (await home.subscribe("a", "a/problems")).until("has not acknowledged")
    schedules = await home.subscribe("a", "a/schedule")
    while not any(map(confirmed(members=3, limit=5, tag="home"), a.feed.items)):
        await schedules.until()
        await home.publish("a", "a/schedule/ack", schedules.skip().items[-1]["id"])
    assert leaked.items == []


@pytest.mark.extended("starts real processes")
async def test_a_device_that_has_answered_once_is_waited_for_without_being_declared(make_garage):
    garage = make_garage()
    await garage.serve()
    a, b, c = [await garage.join(member) for member in "abc"]
    schedules = await garage.subscribe("a", "a/schedule")
    while not any(map(confirmed(members=3, limit=5), a.feed.items)):
        await schedules.until()
        held = schedules.skip().items[-1]
        await garage.publish("a", "a/schedule/ack", held["id"])

    # The device misses all further schedules, and so returns to its fallback share.
    *_, (since, used) = held["steps"]

    def is_later(decision):
        return confirmed()(decision) and decision["number"] > since / garage.interval + 2

    others = [(await agent.feed.until(is_later))["limit"] for agent in (b, c)]
    assert used + sum(others) <= 18
    assert (garage.root / "a/mqtt-device").exists()


@pytest.mark.extended("starts real processes")
async def test_an_agent_remembers_its_device_when_it_starts(make_garage):
    garage = make_garage()
    await garage.serve()
    (garage.root / "a").mkdir()
    (garage.root / "a/mqtt-device").touch()
    a, b, _ = [await garage.join(member) for member in "abc"]
    await a.feed.until(lambda _: "device" in a.problems)
    await b.feed.until(confirmed(members=2))
    assert not any(map(confirmed(), a.feed.items))
