"""Test that no setting of a user's own code does nothing in silence, and follow each piece of advice."""

import re
import shlex
from collections import UserList

import pytest

import vicinal
from vicinal.mechanisms import Say
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

RULES = {
    "momentum": True,
    "step": 0.1,
    "kind": "topk",
    "w": [1, 2, 3],
    "layers": [{"width": 8}],
    "opt": {"lr": 0.1},
    "per": {"n.1": 3},
}


def echo(config):
    yield Say(1)
    return config.private


def override(*overrides, rules=RULES):
    """Return the rules that differ from ``rules``, and the notices."""
    loaded = scenario_from_arguments([("a", "b")], agent=echo, rules=rules, overrides=overrides)
    changed = {k: x for k, x in loaded.spec.mechanism.rules.items() if repr(x) != repr(rules.get(k))}
    return changed, list(loaded.notes)


@pytest.mark.parametrize(
    ("setting", "changed"),
    [
        ("momentum=False", {"momentum": False}),
        ("momentum=TRUE", {}),
        ("step=.5", {"step": 0.5}),
        ("step=-5.", {"step": -5.0}),
        ("kind=random", {"kind": "random"}),
        ("kind=none", {"kind": "none"}),
        ("kind=.5", {"kind": ".5"}),
        ('momentum="False"', {"momentum": "False"}),
        ("w[1]=5", {"w": [1, 5, 3]}),
        ("w.1=.5", {"w": [1, 0.5, 3]}),
        ("w[-1]=5", {"w": [1, 2, 5]}),
        ("layers[0].width=4", {"layers": [{"width": 4}]}),
        ("layers.0.width=4", {"layers": [{"width": 4}]}),
        ('per."n.1"=5', {"per": {"n.1": 5}}),
        ("rounds=20", {"rounds": 20}),
        ("k=2", {"k": 2}),
    ],
)
def test_an_override_means_what_it_says(setting, changed):
    assert override(f"mechanism.rules.{setting}") == (changed, [])


@pytest.mark.parametrize(
    ("setting", "advice"),
    [
        ("step=007", "write a number such as 7"),
        ("step=False", "write false"),
        ("step=None", "TOML has no None"),
        ("kind=null", "TOML has no None"),
        ("kind=True", "write true"),
        ("nesterov=False", "write false"),
        ("clip=.5", "write 0.5"),
        ("momentum=.5", "write true or false"),
        ("momentum=no", "write true or false"),
        ("w=[True, 2]", 'write a list such as [0.5, true, "a"]'),
        ("opt={'lr': 1}", "write a table such as {step = 0.5"),
    ],
)
def test_text_that_may_be_something_else_stays_text_with_a_notice_until_it_is_quoted(setting, advice):
    name, _, text = setting.partition("=")
    changed, (notice,) = override(f"mechanism.rules.{setting}")
    assert changed == {name: text}
    assert advice in notice
    (quoted,) = shlex.split(notice.partition("For text, write ")[2])
    assert override(quoted) == (changed, [])
    if example := re.search(r"write (false|true|0\.5)\b|such as (7|\[.*\]|\{.*\})[.,]", notice):
        changed, notices = override(f"mechanism.rules.{name}={example[1] or example[2]}")
        assert notices == []
        assert not isinstance(changed.get(name), str)


def test_none_can_be_passed_from_python():
    overrides = {"mechanism.rules.step": None}
    loaded = scenario_from_arguments([("a", "b")], agent=echo, rules=RULES, overrides=overrides)
    assert (loaded.rules["rules"]["step"], loaded.notes) == (None, ())


def test_an_agents_input_is_guarded_too():
    overrides = ["environment.values.a=False", "environment.values.b=off"]
    for inputs in ("private", "utilities"):
        arguments = {"agent": echo, inputs: {"a": True, "b": True}}
        loaded = scenario_from_arguments([("a", "b")], overrides=overrides, **arguments)
        assert loaded.private == {"a": {"value": False}, "b": {"value": "off"}}
        (notice,) = loaded.notes
        assert "environment.values.b=off" in notice


def test_a_bundled_key_that_takes_text_gets_no_notice():
    assert load_scenario("star-9", ["recovery.durable=none", "title=None"]).notes == ()


@pytest.mark.parametrize(
    ("added", "meant"),
    [
        ("setp", "step"),
        ("step_size", "step"),
        ("lr", "opt.lr"),
        ("opt.LR", "opt.lr"),
        ("otp.lr", "opt.lr"),
        ("opt.momentum", "momentum"),
        ("width", "layers[0].width"),
        ("per.n.1", 'per."n.1"'),
    ],
)
def test_a_new_rule_that_resembles_another_is_named_with_it(added, meant):
    _, (notice,) = override(f"mechanism.rules.{added}=5")
    assert f"mechanism.rules.{added} is added as a new rule" in notice
    assert f"did you mean mechanism.rules.{meant}?" in notice
    assert override(f"mechanism.rules.{meant}=5")[1] == []


def test_a_similar_rule_is_accepted_once_it_has_a_value():
    assert override("mechanism.rules.steps=5", rules=RULES | {"steps": 1}) == ({"steps": 5}, [])


def test_an_index_beyond_the_list_is_named():
    changed, (notice,) = override("mechanism.rules.w[3]=5")
    assert changed == {"w[3]": 5}
    assert "mechanism.rules.w is no list with that entry" in notice
    with pytest.raises(ScenarioError, match="a list of 3; expected an index"):
        override("mechanism.rules.w.3=5")


def test_any_sequence_is_a_list():
    assert override(rules={"betas": UserList([0.9, 0.99])}) == ({}, [])


ADDRESSES = [("10.0.0.1", "10.0.0.2")]


def test_a_name_that_is_no_id_needs_no_notice():
    private = {"10.0.0.1": 0, "10.0.0.2": {"10.0.0.1": 5}}
    loaded = scenario_from_arguments(ADDRESSES, agent=echo, rules={"roots": ["10.0.0.1"]}, private=private)
    assert (loaded.nodes["10_0_0_1"], loaded.notes) == ("10.0.0.1", ())


def test_an_agent_may_get_its_own_name():
    assert scenario_from_arguments(ADDRESSES, agent=echo, private={i: i for i in ADDRESSES[0]}).notes == ()


def test_faults_can_name_nodes():
    def load(a, b):
        events = [
            {"kind": "pause", "at": 1, "lasts": 1, "agents": [a]},
            {"kind": "partition", "at": 1, "lasts": 1, "groups": [[a], [b]]},
        ]
        faults = {"event": events, "link": [{"links": [[a, b]], "loss": 0.5}], "slow": {b: 2.0}}
        return scenario_from_arguments(ADDRESSES, agent=echo, overrides={"faults": faults})

    assert load(*ADDRESSES[0]).hash == load("10_0_0_1", "10_0_0_2").hash
    with pytest.raises(ScenarioError, match=r"10\.0\.0\.3"):
        load("10.0.0.3", "10.0.0.2")


def frame_column(a, b, library):
    result = vicinal.run([("a", "b")], echo, private={"a": a, "b": b}, lockstep=True)
    column = result.to_frame(library)["value.x" if isinstance(a, dict) else "value"]
    return column.to_pylist() if library == "pyarrow" else column.to_list()


@pytest.mark.extended(but=["pyarrow"])
@pytest.mark.parametrize("library", ["pandas", "polars", "pyarrow"])
def test_a_frame_holds_large_integers_and_mixed_fields(library, caplog):
    odd = 2**53 + 1  # the first integer that float64 rounds
    assert frame_column(odd, None, library) == [odd, None]
    assert frame_column({"x": 1}, {"x": 2.5}, library) == [1, 2.5]
    assert not caplog.messages
    is_typed = library != "pandas"
    assert frame_column({"x": 3}, {"x": "down"}, library) == ["3" if is_typed else 3, "down"]
    assert ("'value.x', so it is text" in caplog.text) == is_typed
    assert frame_column({"x": odd}, {"x": 0.5}, library) == [odd - 1 if is_typed else odd, 0.5]
    assert ("its integers are rounded" in caplog.text) == is_typed
