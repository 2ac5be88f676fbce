"""Argument handling and output of ``vicinal simulate``."""

import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import networkx as nx
from rich.console import Console

from vicinal._base.spelling import format_count
from vicinal._caller.request import load_scenario as given
from vicinal._caller.request.load_scenario import parse_seed_range
from vicinal._caller.request.notices import skip_ignored
from vicinal._cli import standard_streams
from vicinal._cli.exit_handling import treat_sigterm_as_ctrl_c
from vicinal._cli.run_command import make_warning_printer
from vicinal._show.progress_counter import ProgressCounter
from vicinal._studies.simulate.cases import generate_case
from vicinal._studies.simulate.run_cases import SeedResult, SeedTally, simulate_seeds
from vicinal.errors import UserError

if TYPE_CHECKING:
    import argparse

    from vicinal.topologies import LoadedScenario

MAX_JOBS = 256


def main(arguments: argparse.Namespace) -> int:
    """Simulate the requested seeds, print the results, and return the exit code.

    Raises:
        UserError: if the seeds, job count or scenarios are invalid.
    """
    with treat_sigterm_as_ctrl_c():
        return _simulate(arguments)


def _simulate(arguments: argparse.Namespace) -> int:
    seeds = _parse_seeds(arguments)
    _require_valid_options(arguments)
    scenarios = [_load_scenario(source, arguments.overrides) for source in arguments.scenario]
    if arguments.overrides and not scenarios:
        raise UserError(f"--set {arguments.overrides[0]}: needs a scenario to change")
    if arguments.save is not None:
        _save_drawn_scenario(Path(arguments.save), seeds, scenarios)
    if async_scenarios := [loaded for loaded in scenarios if loaded._has_async_agents]:
        from vicinal._cli.simulate_async import simulate_async_agents

        return simulate_async_agents(async_scenarios[0], seeds, arguments)
    if arguments.explore:
        raise UserError('--explore: needs a scenario of async agents, with mechanism.name = "async"')
    started = time.monotonic()
    tally = _simulate_with_progress(seeds, scenarios, arguments)
    seconds = time.monotonic() - started
    if not tally.failed:
        tally.count_evidence().report(make_warning_printer(Console(stderr=True, emoji=False)))
    if arguments.json:
        standard_streams.write_json({**tally.as_dict(), "wall_seconds": seconds})
    else:
        sys.stdout.write(format_tally(tally, seconds))
    return 1 if tally.failed else 0


def _parse_seeds(arguments: argparse.Namespace) -> Sequence[int]:
    default = "0" if arguments.explore else "0-99"
    seeds = parse_seed_range(default if arguments.seeds is None else arguments.seeds)
    if arguments.explore and len(seeds) > 1:
        raise UserError(
            f"--seeds {arguments.seeds}: --explore takes one seed; add --seconds to search longer"
        )
    return seeds


def _save_drawn_scenario(path: Path, seeds: Sequence[int], scenarios: Sequence[LoadedScenario]) -> None:
    if scenarios or len(seeds) > 1:
        raise UserError("--save: needs one seed and no scenario, as in --seeds 21")
    if path.suffix != ".json":
        raise UserError(f"--save {path}: expected a name that ends in .json")
    instance = generate_case(seeds[0]).instance
    if instance.drawn_scenario is None:
        raise UserError(
            f"--save: seed {seeds[0]} draws {instance.name}; only goods and networks are scenarios"
        )
    try:
        with path.open("x", encoding="utf-8") as file:
            file.write(instance.drawn_scenario + "\n")
    except OSError as error:
        raise UserError(f"--save {path}: {error.strerror}; expected a new file") from None


def _require_valid_options(arguments: argparse.Namespace) -> None:
    fault_options = ("without", "quiet_period", "hold", "stall", "short_reads", "minority", "spare")
    for option in ("steps", "seconds", *fault_options, "sometimes"):
        if getattr(arguments, option) is not None and not arguments.explore:
            raise UserError(f"--{option.replace('_', '-')}: needs --explore")
    if not 1 <= arguments.jobs <= MAX_JOBS:
        raise UserError(f"--jobs {arguments.jobs}: expected 1 to {MAX_JOBS}")


def _simulate_with_progress(
    seeds: Sequence[int], scenarios: Sequence[LoadedScenario], arguments: argparse.Namespace
) -> SeedTally:
    """Simulate the seeds, and print those that fail or are traced as soon as they end."""
    tally = SeedTally()
    error_console = Console(stderr=True, emoji=False)
    with ProgressCounter(error_console, "seeds", len(seeds), quiet=arguments.quiet) as counter:
        for result in simulate_seeds(seeds, arguments.jobs, scenarios):
            tally.add(result)
            counter.advance(f"{len(tally.failed)} failed" if tally.failed else "")
            if not arguments.json and (text := _format_seed(result, arguments)):
                with counter.hidden_bar():
                    sys.stdout.write(text)
                    sys.stdout.flush()
    return tally


def _format_seed(result: SeedResult, arguments: argparse.Namespace) -> str:
    text = ""
    if arguments.trace:
        text += f"seed {result.seed}\n{result.drawn}\n  trace {result.trace}\n"
    if result.violations:
        text += format_failed_seed(result, arguments.scenario, arguments.overrides)
    return text


def replay_command(seed: int, sources: Sequence[str], overrides: Sequence[str]) -> str:
    """Return the shell command that replays one seed."""
    options = "".join(f" --set '{override}'" for override in overrides)
    return " ".join(["vicinal simulate", *sources, f"--seeds {seed} --trace"]) + options


def format_failed_seed(
    verdict: SeedResult, sources: Sequence[str] = (), overrides: Sequence[str] = ()
) -> str:
    """Format the report of a failed seed: the violated invariants, the generated parameters, the hash of the
    trace, and the command that replays the seed.
    """
    lines = [f"seed {verdict.seed} FAILED, {verdict.instance}"]
    lines += [f"  ! {violation}" for violation in verdict.violations]
    lines += [verdict.drawn, f"  trace {verdict.trace}"]
    lines += [
        f"  faults ceased at {verdict.quiet:.3f} s, the run ended or was abandoned at {verdict.ended:.3f} s"
    ]
    return "\n".join([*lines, f"  replay: {replay_command(verdict.seed, sources, overrides)}", ""])


def format_tally(tally: SeedTally, seconds: float) -> str:
    """Format a short summary of all simulated seeds."""

    def counts(counter: dict[str, int]) -> str:
        return ", ".join(f"{key} {count}" for key, count in sorted(counter.items()))

    injected = {kind: count for kind, count in tally.faults.items() if count}
    lines = [
        f"{format_count(tally.seeds, 'seed')}, {len(tally.failed)} failed",
        f"  cases    {counts(tally.instances)}",
        f"  faults   {counts(injected) or 'message faults only'}; {tally.epochs} new epochs",
        f"  time     {tally.virtual_seconds:.0f} virtual s, {tally.steps:,} steps in {seconds:.1f} s",
        f"  CPU      {tally.cpu_seconds:.1f} s; slowest seed {tally.slowest[1]}, {tally.slowest[0]:.1f} s",
        f"  liveness at worst {100 * tally.tightest[0]:.0f} % of the bound (seed {tally.tightest[1]})",
    ]
    if tally.failed:
        lines.append(f"  failed   {' '.join(map(str, sorted(result.seed for result in tally.failed)))}")
    return "\n".join([*lines, ""])


def _load_scenario(source: str, overrides: Sequence[str]) -> LoadedScenario:
    loaded = given.load_user_scenario(source, overrides)
    scenario = loaded.spec
    if loaded._has_async_agents:
        return loaded  # these runs end at their duration
    is_joined = loaded._worlds or nx.is_weakly_connected(loaded.graph)
    if scenario.synchrony.mode == "rounds" and not is_joined:
        raise UserError(
            f"{source}: topology: the graph has islands, which `vicinal simulate` cannot check; "
            "give it one island of at least two agents, or try the faults with `vicinal run --virtual`"
        )
    if scenario.faults is not None:
        warn = make_warning_printer(Console(stderr=True, emoji=False))
        scenario.faults.warn_of_ignored_timing("in `vicinal simulate`", skip_ignored(loaded, warn))
        if scenario.faults.until is None and scenario.faults.has_random_link_faults:
            raise UserError(
                f"{source}: faults.until: missing; set the time at which the faults end, to check liveness"
            )
    return loaded
