"""Test that bundled and user mechanisms share one interface: a copy in a user's package behaves the same."""

import json
import re
import shutil
import sys
from pathlib import Path

import pytest

import vicinal
from vicinal._results.judge.run_loading import load_recorded_run
from vicinal.interface import plugins, registry
from vicinal.interface._declarations.overrides import PROTOCOL_MEMBERS, is_outdated
from vicinal.interface.mechanism import get_protocol_guarantees
from vicinal.node._user_code.imports import import_object
from vicinal.runner._check.run_checks import verify_run_directory

PACKAGE = "copied_mechanisms"
# For each mechanism, a small bundled scenario and the changes to it.
SCENARIOS = {
    "private-goods": ("star-9", {"topology.agents": 3}),
    "public-goods": ("public-tree-31", {"topology.agents": 3}),
    "summary": ("summary-tree-31", {"topology.agents": 7}),
    "consensus": ("consensus-ratio-er-31", {}),
    "unicast": ("network-corn-5", {}),
    "multicast": ("network-corn-5", {"mechanism": {"name": "multicast"}}),
    "linear": ("network-microgrid-7", {}),
    "clearing": ("convex-street-3", {}),
    "fair": ("fair-linear-50", {}),
    "fair-bayesian": ("fair-unique-6", {}),
    "clarke": ("clarke-grid-100", {"topology.agents": 10, "environment.counts": [9, 1]}),
    "peak-price": ("peak-price-grid-100", {"topology.agents": 10, "environment.counts": [9, 1]}),
    "dynamic-game": ("contribution-ring-5", {"environment.stages": 2}),
    "proportional": ("two-sided-log-15", {}),
    "proportional-gossip": ("two-sided-gossip-12", {}),
    "proportional-network": ("two-sided-network-15", {}),
    "trading-post": ("trading-links-10", {}),
    "maxmin": ("maxmin-links-10", {}),
    "apex-voting": ("apex-voting-31", {"topology.agents": 7, "mechanism.rounds": 20}),
    "apex-allocation": ("apex-allocation-20", {"topology.agents": 3, "mechanism.rounds": 20}),
    "apex-matching": ("apex-matching-9", {"mechanism.rounds": 10}),
}


@pytest.fixture(scope="module")
def copied_path(tmp_path_factory):
    """Copy every bundled mechanism's folder. Return a function from a plugin to the path of its copy."""
    root = tmp_path_factory.mktemp("user") / PACKAGE
    mechanisms = [plugins.load_mechanism(name) for name in plugins.mechanism_names()]
    folders = {type(mechanism).__module__.split(".")[2] for mechanism in mechanisms}
    for folder in folders:
        source = Path(sys.modules[f"vicinal.mechanisms.{folder}"].__file__).parent
        shutil.copytree(source, root / folder, ignore=shutil.ignore_patterns("__pycache__"))
    (root / "__init__.py").touch()
    # Stored rules fix a protocol's path, so it may be an alias of a module that has moved.
    protocols = {
        path: import_object(path) for mechanism in mechanisms for path in mechanism.protocols.values()
    }
    bundled = re.compile(rf"vicinal\.mechanisms(?=\.({'|'.join(folders)})\b)")
    for file in root.rglob("*.py"):
        text = file.read_text("utf-8")
        for path, protocol in protocols.items():
            text = text.replace(f'"{path}"', f'"{protocol.__module__}:{protocol.__name__}"')
        file.write_text(bundled.sub(PACKAGE, text), "utf-8")
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(root.parent)
        yield lambda plugin: bundled.sub(PACKAGE, f"{type(plugin).__module__}:{type(plugin).__name__}")
    for module in [module for module in sys.modules if module.partition(".")[0] == PACKAGE]:
        del sys.modules[module]


def without_lottery(fields):
    """Drop APEX's draw. Its seed is a hash of the public rules, which include the protocol's import path."""
    drawn = ("mark", "drawn", "drawn_names", "ranks", "rank_counts", "outcome_summary")
    return {key: value for key, value in fields.items() if key not in drawn}


def observe(name, out):
    """Run a mechanism's scenario. Return everything that a user sees, and the modules that ran the agents."""
    scenario, overrides = SCENARIOS[name]
    result = vicinal.run(
        scenario, overrides=overrides, out=out, lockstep=True, plot=False, warn=lambda _: None
    )
    assert result.mechanism == name
    run = load_recorded_run(out)
    mechanism, game = run.loaded.family, run.loaded.game()
    configs = game.parts("run")
    stored = json.loads((out / "result.json").read_text())
    seen = {
        "results": {i: without_lottery(own) for i, own in run.results.items()},
        "metrics": without_lottery(
            {key: stored[key] for key in (*result.numbers, "presentation", "laws", "rounds")}
        ),
        "quantities": [(q.key, q.title, q.values, q.targets) for q in result.quantities],
        "charts": mechanism.list_period_charts(game, result._by_id),
        "checks": [(line.name, line.verdict, line.number) for line in verify_run_directory(out).lines],
        "message bound": registry.max_message_bytes(next(iter(configs.values())), len(configs)),
    }
    protocol = import_object(registry.protocol_path(run.rules))
    return seen, protocol.__module__, registry.block_of(configs).gi_frame.f_globals["__name__"]


@pytest.mark.extended(but=["peak-price"])
@pytest.mark.parametrize("name", plugins.mechanism_names())
def test_a_copy_gives_the_same_results_views_and_vectorised_path(name, copied_path, tmp_path, monkeypatch):
    expected, protocol, block = observe(name, tmp_path / "bundled")
    assert ("replay", "pass", 0.0) in expected["checks"]

    family, environment = plugins.load_mechanism, plugins.environment
    monkeypatch.setattr(plugins, "load_mechanism", lambda name: family(copied_path(family(name))))
    monkeypatch.setattr(plugins, "environment", lambda kind: environment(copied_path(environment(kind))))
    seen, copied_protocol, copied_block = observe(name, tmp_path / "copy")

    assert seen == expected
    assert copied_protocol == protocol.replace("vicinal.mechanisms", PACKAGE)
    assert copied_block == block.replace("vicinal.mechanisms", PACKAGE)
    if name in ("private-goods", "summary", "apex-voting"):
        assert copied_block.startswith(PACKAGE)


@pytest.mark.parametrize("name", plugins.mechanism_names())
def test_the_declarations_of_a_bundled_mechanism_apply_to_it(name):
    mechanism = plugins.load_mechanism(name)
    assert get_protocol_guarantees(mechanism).deterministic
    assert not is_outdated(mechanism, "estimate_footprint", PROTOCOL_MEMBERS)
    assert not is_outdated(mechanism, "judge_accepts_sampled_record", ("judge",))


def test_a_subclass_keeps_the_guarantees_until_it_replaces_the_protocol():
    base = type(plugins.load_mechanism("trading-post"))
    assert get_protocol_guarantees(type("Same", (base,), {})()).deterministic
    replaced = type("Replaced", (base,), {"protocols": {"rounds": "mine:protocol"}})
    assert not get_protocol_guarantees(replaced()).deterministic
