"""``check_scenario``: a family of mechanisms of one's own, put through what everything else relies on."""

from __future__ import annotations

import json
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.testing import malformed
from vicinal.mechanisms.testing.report import Finding, Report, WorstCase

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from vicinal.runner.judge.result import Result
    from vicinal.topologies import LoadedScenario

# A lie that pays this part of the payoffs' size is one that pays.
PAYS = 1e-6
# Rounds in which a liar shows that it can play. What is judged is its gain at the honest equilibrium.
LYING = 30


def check_scenario(scenario: str | Path | LoadedScenario, *, storms: int = 10) -> Report:
    """Play a scenario of the family in every way that needs no broker, and hold what comes out against what
    commands, records and other agents rely on.

    Args:
        scenario: a file, the name of a bundled one, or a loaded scenario; small ones tell as much as large
            ones.
        storms: how many drawn storms (losses, crashes, lost memories, cuts) to play it under.
    Returns:
        A finding for each of these, and for each law of the family one called ``law: NAME``.
    """
    from vicinal.runner import run
    from vicinal.topologies import LoadedScenario, load_scenario

    loaded = scenario if isinstance(scenario, LoadedScenario) else load_scenario(scenario)
    findings = [_agents_start_fast(loaded), _loads_again(loaded)]
    with tempfile.TemporaryDirectory() as folder:
        result = run(
            loaded,
            lockstep=loaded.spec.synchrony.mode == "rounds",
            virtual=True,
            plot=False,
            out=f"{folder}/r",
        )
    findings += [_written(result), _shown(result), *_laws(result), _checks(loaded)]
    findings += [_storms(loaded, storms), _lies(loaded)]
    return Report(f"{loaded.spec.mechanism.name} on {loaded.spec.name}", tuple(findings))


def _agents_start_fast(loaded: LoadedScenario) -> Finding:
    """Nothing heavy is imported by what agents play."""
    from vicinal.interface.plugins import heavy
    from vicinal.interface.registry import life_of

    life = life_of(loaded.contract(), free=loaded.spec.synchrony.mode == "free")
    found = heavy(life.partition(":")[0])
    return Finding(
        "agents start fast", float(found is not None), 0.0, f"{life} imports {found}" if found else ""
    )


def _loads_again(loaded: LoadedScenario) -> Finding:
    """A scenario spelt out is the same scenario, in a folder of its own."""
    from vicinal.topologies import load_scenario

    worst = WorstCase()
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "resolved.json"
        path.write_text(json.dumps(loaded.resolved(), allow_nan=False), "utf-8")
        again = load_scenario(path)
    for what in ("hash", "utilities", "rules"):
        if getattr(again, what) != getattr(loaded, what):
            worst.count(f"Environment.resolve changes the scenario's {what}")
    return worst.finding("loads again", 0.0)


def _written(result: Result) -> Finding:
    """The result is JSON without NaN, and is read back as it was."""
    try:
        plain = json.loads(json.dumps(result.as_dict(), allow_nan=False))
    except (TypeError, ValueError) as error:
        return Finding("result is JSON", 1.0, 0.0, f"Mechanism.judge: {error}")
    lost = [name for name in result.numbers if name not in plain]
    return Finding("result is JSON", float(len(lost)), 0.0, ", ".join(lost))


def _shown(result: Result) -> Finding:
    """Quantities speak of agents that there are, with as many numbers as their targets."""
    worst, there = WorstCase(), {agent for part in result.components for agent in part.agents}
    for quantity in result.quantities:
        if quantity.of == "agent" and (strange := set(quantity.values) - there):
            worst.count(f"{quantity.name}: {sorted(strange)[0]} is not an agent")
        for name, values in quantity.values.items():
            if name in quantity.targets and len(quantity.targets[name]) != len(values):
                worst.count(
                    f"{quantity.name}: {name} has {len(values)} values, but its target has "
                    f"{len(quantity.targets[name])}"
                )
    return worst.finding("quantities fit", 0.0)


def _laws(result: Result) -> Iterator[Finding]:
    """All have converged, and every law is kept."""
    restless = result.stopped_unsatisfied
    yield Finding("converged", float(restless), 0.0, "agents stopped without converging" if restless else "")
    for law in result.checks:
        if law.verdict in ("pass", "fail"):
            number = law.number if law.number is not None else 1.0
            allowed = (law.tolerance or 0.0) if law.flaw is None else -1.0
            yield Finding(f"law: {law.name}", number, allowed, law.flaw or law.reason)


def _checks(loaded: LoadedScenario) -> Finding:
    """Whatever a neighbour says is accepted or refused."""
    if loaded.spec.synchrony.mode == "free":
        return Finding(malformed.LAW, None, 0.0, "not checked in asynchronous mode")
    return malformed.answered(loaded.parts("malformed"))


def _storms(loaded: LoadedScenario, storms: int) -> Finding:
    """Whatever the network does to them, agents come to the result of lockstep, bit for bit."""
    from vicinal.runner.commands.simulate.simulate import run_seed

    worst = WorstCase()
    for seed in range(storms):
        verdict = run_seed(seed, [loaded])
        if verdict.violations:
            worst.count(f"vicinal simulate --seeds {seed}: {verdict.violations[0]}")
    return worst.finding("storms change nothing", 0.0)


def _lies(loaded: LoadedScenario) -> Finding:
    """At the equilibrium nobody gains by a bundled lie while the others keep their messages."""
    from vicinal.runner.commands.deviate.experiment import DeviateOptions, experiment, honestly
    from vicinal.runner.commands.deviate.play import ExperimentSetup

    lies = loaded.family.deviations
    if lies is None or loaded.spec.synchrony.mode == "free":
        return Finding(
            "no lie pays",
            None,
            PAYS,
            "the mechanism has no deviation model" if lies is None else "not checked in asynchronous mode",
        )
    worst, agent = WorstCase(), loaded.agents[0]
    stage = ExperimentSetup.of(loaded)
    honest = honestly(stage, (agent,))
    kinds: Mapping[str, Any] = lies.strategies
    for name, kind in kinds.items():
        sizes = tuple(
            sorted({*kind.sizes[:1], *kind.sizes[-1:], *([] if kind.honest is None else [kind.honest])})
        )
        report = experiment(stage, DeviateOptions((agent,), name, sizes, rounds=LYING), known=honest)
        gain, _, size = report.best_held
        worst.see(gain / report.scale, f"{agent} gains {gain:.3g} by {name} {size:g}")
    return worst.finding("no lie pays", PAYS)
