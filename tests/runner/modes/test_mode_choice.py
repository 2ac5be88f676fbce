"""Test which scenarios each mode accepts. Nothing is run, so that a wrong choice starts no process."""

import pytest

from vicinal._caller.request.load_scenario import load_user_scenario
from vicinal.errors import UserError
from vicinal.runner import api
from vicinal.topologies._python_api.from_python import scenario_from_arguments

ROUNDS = {"name": "protocol", "agent": "tests.interface.gossiping:halve"}
ASYNC = {"name": "async", "agent": "tests.interface.gossiping:return_input"}
HOLD = {"kind": "hold", "at": 1.0, "links": [["a", "b"]], "lasts": 1.0}


@pytest.mark.parametrize(
    ("mechanism", "overrides", "in_lockstep", "in_processes"),
    [
        (ROUNDS, {}, True, False),
        (ROUNDS, {"faults.loss": 0.1}, r"\[faults\]", False),
        (ROUNDS, {"synchrony.mode": "free"}, "synchrony.mode", False),
        (ASYNC, {}, "no rounds", False),
        (ASYNC, {"faults.drift": 0.1}, "no rounds", "faults.drift"),
        (ASYNC, {"faults.event": [HOLD]}, "no rounds", "hold messages"),
        (ASYNC, {"mechanism.intercept": True}, "no rounds", "mechanism.intercept"),
    ],
)
def test_virtual_time_accepts_what_the_other_modes_refuse(mechanism, overrides, in_lockstep, in_processes):
    loaded = scenario_from_arguments([("a", "b")], agent=mechanism, overrides=overrides)
    for mode, expected in (({"virtual": True}, False), ({"lockstep": True}, in_lockstep), ({}, in_processes)):
        options = api.Options(**mode, warn=pytest.fail)
        if isinstance(expected, bool):
            assert api._uses_lockstep(loaded, options) is expected
        else:
            with pytest.raises(UserError, match=expected):
                api._uses_lockstep(loaded, options)


def test_only_lockstep_ignores_latency_and_says_so():
    loaded = scenario_from_arguments([("a", "b")], agent=ROUNDS, overrides={"faults.latency": 0.5})
    notices = []
    assert not api._uses_lockstep(loaded, api.Options(virtual=True, warn=pytest.fail))
    assert api._uses_lockstep(loaded, api.Options(lockstep=True, warn=notices.append))
    assert "latency" in notices[0]


def test_a_large_run_switches_to_lockstep_from_virtual_time_only(monkeypatch):
    monkeypatch.setattr(api, "LOCKSTEP_FROM", 2)
    loaded = scenario_from_arguments([("a", "b")], agent=ROUNDS)
    assert api._uses_lockstep(loaded, api.Options(virtual=True))
    assert not api._uses_lockstep(loaded, api.Options())


@pytest.mark.parametrize("section", ["decisions", "stopping"])
def test_a_standing_network_is_told_from_an_invalid_scenario(tmp_path, section):
    (tmp_path / "s.toml").write_text(f"[{section}]")
    with pytest.raises(UserError) as refusal:
        load_user_scenario(tmp_path / "s.toml")
    assert ("standing network" in str(refusal.value)) == (section == "decisions")
