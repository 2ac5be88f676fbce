"""Run the examples in the documentation pages about standing networks and Home Assistant."""

import json
import sys
from datetime import UTC, datetime, timedelta

import pytest
import yaml

from tests.docs.blocks import DOCS, blocks
from vicinal import Schedule
from vicinal._standing.service.owner_messages import encode_versioned_json, parse_input, schedule_to_json


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
@pytest.mark.processes
async def test_the_python_example_buys_from_its_neighbours(make_garage, monkeypatch):
    garage = make_garage()
    monkeypatch.chdir(garage.root)
    (garage.root / "garage").symlink_to(garage.folder)
    for block in blocks(DOCS / "operation/chargers.md"):
        if block.file:
            (garage.root / block.file).write_text(block.text)
    await garage.serve()
    program = await garage.start(sys.executable, "charger.py")
    for member in "ac":
        await garage.join(member)
    assert float((await program.feed.until("confirmed 8.0")).split()[-1]) == pytest.approx(6)


def home_assistant_blocks():
    names = "follow-schedule", "bid", "charge-by-seven"
    return [yaml.safe_load((DOCS / f"examples/home-assistant/{name}.yaml").read_text()) for name in names]


def render(text, states, now=0, **names):
    """Render a template as Home Assistant would. ``states`` maps entities, and (entity, attribute) pairs,
    to their values.
    """

    def convert(kind):
        def to_number(value, default=None):
            try:
                return kind(float(value))
            except ValueError:
                assert default is not None
                return default

        return to_number

    environment = pytest.importorskip("jinja2.sandbox").ImmutableSandboxedEnvironment()
    environment.filters |= {"int": convert(int), "float": convert(float)}
    time = datetime.fromtimestamp(now, UTC)
    rendered = environment.from_string(text).render(
        states=lambda entity: states.get(entity, "unavailable"),
        state_attr=lambda *key: states.get(key),
        is_state=lambda entity, state: states.get(entity) == state,
        has_value=states.__contains__,
        now=lambda: time,
        today_at=lambda clock: datetime.fromisoformat(f"{time.date()}T{clock}Z"),
        as_timestamp=datetime.timestamp,
        timedelta=timedelta,
        **names,
    )
    return rendered.strip()


def test_home_assistant_follows_the_newest_schedule_in_amperes():
    keep, follow = home_assistant_blocks()[0]["template"]
    states = {("number.charger_limit", "min"): 6, ("number.charger_limit", "max"): 16}

    def limits(*times):
        return [float(render(follow["sensor"][0]["state"], states, now)) for now in times]

    assert limits(5) == [0]
    for revision, share in [(2, 8.2), (1, 9.0)]:  # revision 1 arrives late and must be ignored
        steps = (10, (4.14,)), (70, (share,)), (120, (4.139,)), (130, (22.0,))
        schedule = Schedule(f"{revision}-x", revision, steps)
        trigger = {"payload_json": json.loads(encode_versioned_json(schedule_to_json(schedule)))}
        if render(keep["conditions"][0]["value_template"], states, trigger=trigger) == "True":
            for key, text in keep["sensor"][0]["attributes"].items():
                states["sensor.garage_schedule", key] = json.loads(render(text, states, trigger=trigger))
    assert limits(5, 69, 70, 119, 120, 1e9) == [6, 6, 11, 11, 0, 16]


@pytest.mark.extended(but=["10-10-on-True"])
@pytest.mark.parametrize(
    ("limit", "current", "switch", "acknowledged"),
    [
        (10, 10, "on", True),
        (10, 11, "on", False),
        (10, 11, "off", True),
        (0, 6, "on", False),
        (0, 6, "off", True),
        (10, None, "off", False),
        (10, 10, None, False),
    ],
)
def test_home_assistant_acknowledges_only_a_charger_within_its_limit(limit, current, switch, acknowledged):
    condition = home_assistant_blocks()[0]["automation garage"][1]["conditions"][0]["value_template"]
    states = {"sensor.garage_limit": limit, "number.charger_limit": current, "switch.charger_enabled": switch}
    states = {entity: str(state) for entity, state in states.items() if state is not None}
    assert render(condition, {**states, "sensor.garage_schedule": "1-x"}) == str(acknowledged)


def test_home_assistant_sends_the_owners_needs():
    bid, car = (
        automation["actions"][0]["data"]["payload"]
        for block in home_assistant_blocks()[1:]
        for (automation,) in block.values()
    )

    def message(payload, plug, charge="50", hour=0):
        states = {"binary_sensor.car_connected": plug, "sensor.car_battery": charge}
        return parse_input(render(payload, states, 3600 * hour).encode())

    assert [message(bid, plug) for plug in ("on", "off")] == [{"sigma": 11}, {"sigma": 0}]
    assert message(car, "on", hour=2) == {"energy": 18, "depart": 7 * 3600}
    assert message(car, "on", "90", hour=18) == {"energy": 0, "depart": 31 * 3600}
    assert message(car, "off", "unavailable")["energy"] == 0
