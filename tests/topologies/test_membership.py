"""Test the validation of scenarios in which agents leave, crash permanently or join late."""

import pytest

from vicinal.topologies import ScenarioError, load_scenario

GOES_ON = 'recovery.on_down="continue"'


def events(*rows):
    return f"faults.event=[{', '.join(rows)}]"


def crash(agent, at=1.0):
    return f'{{kind="crash", at={at}, agents=["{agent}"], down="forever"}}'


def leave(agent, at=1.0):
    return f'{{kind="leave", at={at}, agents=["{agent}"]}}'


def join(agent, at=1.0):
    return f'{{kind="join", at={at}, agents=["{agent}"]}}'


def test_every_agent_gets_the_departure_policy_and_grace_period():
    loaded = load_scenario("ring-12", [GOES_ON, "recovery.grace=4"])
    assert {(p.on_down, p.grace) for p in loaded.parts("r").values()} == {("continue", 4.0)}
    plain = load_scenario("ring-12")
    assert {p.on_down for p in plain.parts("r").values()} == {"wait"}
    assert "on_down" not in plain.resolved()["recovery"]
    assert loaded.hash != plain.hash


def test_resolved_membership_settings_round_trip(tmp_path):
    import json

    loaded = load_scenario("leaving-er-12")
    path = tmp_path / "resolved.json"
    path.write_text(json.dumps(loaded.resolved()))
    assert load_scenario(path).hash == loaded.hash


@pytest.mark.parametrize(
    ("overrides", "said"),
    [
        (['recovery.on_down="stop"'], 'recovery.on_down: got "stop"'),
        (["recovery.grace=4"], "recovery.grace: got 4.0"),
        ([GOES_ON, "recovery.grace=0.5"], "expected a number of seconds from 1 to 86400"),
        ([events(crash("a01"))], 'because recovery.on_down = "wait"'),
        ([events('{kind="crash", at=1, agents=["a01"], down="never"}')], 'or "forever"'),
        ([events(leave("zz"))], 'got "zz"'),
        ([events(leave("a01"), join("a01", 2.0))], "a time after 2 s, when it joins"),
        ([events(join("a01"), join("a01", 2.0))], 'got "a01" a second time'),
        ([events(*(leave(f"a{k:02d}") for k in range(12)))], "at least one agent to stay"),
        ([events(*(join(f"a{k:02d}") for k in range(12)))], "one agent to be present from the start"),
    ],
)
def test_invalid_membership_settings_are_refused_by_name(overrides, said):
    with pytest.raises(ScenarioError) as refused:
        load_scenario("ring-12", overrides)
    assert said in str(refused.value)


def test_directed_graph_refuses_to_drop_agents():
    with pytest.raises(ScenarioError, match=r"topology\.directed"):
        load_scenario("directed-8", [GOES_ON])


def test_network_mechanism_allows_leaving_but_never_drops_silent_agents():
    with pytest.raises(ScenarioError, match=r"recovery\.on_down.*taking part; agents may leave permanently"):
        load_scenario("network-corn-5", [GOES_ON])
    with pytest.raises(ScenarioError, match="the others would wait for ever"):
        load_scenario("network-corn-5", [events(crash("a1"))])
    assert load_scenario("network-corn-5", [events(leave("a1"), join("a2"))])


def test_a_downtime_that_is_neither_a_number_nor_forever_has_one_error():
    event = {"kind": "crash", "at": 1.0, "agents": ["a00"], "down": "never"}
    with pytest.raises(ScenarioError, match=r'faults.event\[0\].down: got "never"') as caught:
        load_scenario("star-9", {"faults.event": [event]})
    assert len(str(caught.value).splitlines()) == 1
