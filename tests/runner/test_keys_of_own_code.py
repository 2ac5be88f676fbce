"""Hold the table of what each key of four sections does for a protocol function and for async agents."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

import vicinal
from vicinal._results.record.measurements import downsampling
from vicinal.errors import UserError
from vicinal.mechanisms import Say
from vicinal.runner._launch.faults.fault_injector import reject_unsupported_faults
from vicinal.runner._launch.hosts.stores import create_stores
from vicinal.runner._launch.workload import workload_of
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments
from vicinal.topologies.faults import FaultsSection
from vicinal.topologies.model import Scenario

EDGES = [("a", "b")]
STEPS = downsampling.FULL_ROUNDS + 50


def count(config):
    for _ in range(config.rules.get("steps", 3)):
        yield Say(1, record={"x": 1.0})
    return config.rules["stopping"]


def obey(config):
    for _ in range(config.rules["stopping"]["max_rounds"]):
        yield Say(1)


async def count_async(node):
    for _ in range(node.rules.get("steps", 3)):
        node.record(x=1.0)
        await asyncio.sleep(0.02)
    return 1


FUNCTIONS = {"protocol": count, "async": count_async}


def load(agents, settings):
    return scenario_from_arguments(EDGES, agent=FUNCTIONS[agents], overrides=settings)


def run(loaded, **options):
    return vicinal.run(loaded, virtual=True, **{"plot": False, **options})


def config(loaded):
    """Return what the driver of an agent is told, apart from the rules."""
    told = loaded.parts("run")["a"]
    return told.tick, told.on_down, told.grace, told.on_state_loss, told._exact


def limits(loaded):
    return workload_of(loaded.spec)


def rows(loaded):
    return len(run(loaded).to_frame("pyarrow", of="record"))


def passes(loaded):
    return run(loaded).passed


def has_plot(loaded):
    return any(Path(run(loaded, plot=True).run_dir).glob("*.png"))


def has_trace(loaded):
    return Path(run(loaded).run_dir, "trace.jsonl").exists()


def may_crash(loaded):
    faults = FaultsSection.model_validate({"event": [{"kind": "crash", "at": 1.0, "agents": ["a"]}]})
    try:
        reject_unsupported_faults(faults, faults.event, loaded, True)
    except UserError:
        return False
    return True


def has_stores(loaded):
    stack = AsyncExitStack()
    stores = create_stores(stack, loaded)
    asyncio.run(stack.aclose())
    return bool(stores)


RULES, REFUSED, NOTICE = "reaches config.rules", "is refused", "gets a notice"
FREE = {"synchrony.mode": "free"}
LONG = {"mechanism.rules.steps": STEPS}
ALMOST = {"mechanism.expected": 1.01}  # the async agents return 1
# key: a value, and what it does for a protocol function and for async agents. An effect is a function whose
# result it changes, and the other settings that it needs.
KEYS = {
    "stopping.rule": ("windows", NOTICE, REFUSED),
    "stopping.tolerance": (0.1, RULES, (passes, ALMOST)),
    "stopping.scale": (1e5, NOTICE, (passes, ALMOST)),
    "stopping.max_rounds": (5, RULES, REFUSED),
    "synchrony.mode": ({"protocol": "free", "async": "rounds"}, (config, {}), REFUSED),
    "synchrony.tick": (0.5, (config, FREE), (config, {})),
    "synchrony.step_timeout": (5.0, (limits, {}), (limits, {})),
    "synchrony.exact": (False, (config, {}), (config, {})),
    "recovery.restart": ({"protocol": True, "async": False}, (may_crash, {}), REFUSED),
    "recovery.durable": ("snapshot", (has_stores, {}), REFUSED),
    "recovery.on_down": ("continue", (config, {}), REFUSED),
    "recovery.on_state_loss": ("rejoin", (config, FREE), (config, {})),
    "recovery.grace": (3.0, (config, {"recovery.on_down": "continue"}), REFUSED),
    "recovery.capacity": ("whole", NOTICE, REFUSED),
    "record.every": (2, (rows, {}), (rows, {})),
    "record.agents": (1, (rows, {}), (rows, {})),
    "record.thin": (True, (rows, LONG), (rows, LONG)),
    "record.thin_above": (1, (rows, LONG), (rows, LONG)),
    "record.plot": (False, (has_plot, {}), (has_plot, {})),
    "record.trace": (True, (has_trace, {}), (has_trace, {})),
}
RUNS_LONGER = [f"record.{key}-{agents}" for key in ("thin", "thin_above", "plot") for agents in FUNCTIONS]


def test_the_table_has_every_key():
    sections = {name: Scenario.model_fields[name].annotation for name in {key.split(".")[0] for key in KEYS}}
    assert sections.keys() == {"stopping", "synchrony", "recovery", "record"}
    assert KEYS.keys() == {f"{name}.{key}" for name, model in sections.items() for key in model.model_fields}


@pytest.mark.extended(only=RUNS_LONGER)
@pytest.mark.parametrize(("key", "agents"), [(key, agents) for key in KEYS for agents in FUNCTIONS])
def test_no_key_does_nothing_in_silence(key, agents, monkeypatch):
    monkeypatch.setattr(downsampling, "FULL_VALUES", 1)
    value, for_function, for_async = KEYS[key]
    setting = {key: value[agents] if isinstance(value, dict) else value}
    fate = for_function if agents == "protocol" else for_async
    if fate == REFUSED:
        with pytest.raises(ScenarioError, match=key):
            load(agents, ALMOST | setting)
    elif fate == NOTICE:
        (notice,) = load(agents, setting).notes
        assert f"{key} = " in notice
        assert load(agents, {}).notes == ()
    elif fate == RULES:
        assert run(load(agents, setting)).values["a"][key.partition(".")[2]] == value
    else:
        observe, beside = fate
        assert observe(load(agents, beside | setting)) != observe(load(agents, beside))
        assert load(agents, beside | setting).notes == ()


def test_a_scale_beside_an_expected_answer_gets_no_notice():
    assert load("protocol", {"stopping.scale": 2.0, "mechanism.expected": 1.0}).notes == ()


def test_a_rule_that_hides_the_stopping_keys_is_named():
    (notice,) = load("protocol", {"mechanism.rules.stopping": "early", "stopping.max_rounds": 5}).notes
    assert 'your own rule "stopping" takes the place' in notice


def test_the_defaults_that_a_run_stores_get_no_notice():
    assert load_scenario(Path(run(load("protocol", {})).run_dir) / "resolved.json").notes == ()


@pytest.mark.parametrize(("function", "is_named"), [(count, True), (obey, False)])
def test_a_function_that_passes_max_rounds_is_named_by_runs_and_sweeps(function, is_named, caplog):
    arguments = {"agent": function, "overrides": {"stopping.max_rounds": 2}, "lockstep": True}
    notice = "the run has passed stopping.max_rounds = 2"
    vicinal.run(EDGES, plot=False, **arguments)
    assert (notice in caplog.text) == is_named
    caplog.clear()
    vicinal.sweep(EDGES, **arguments)
    assert (notice in caplog.text) == is_named
