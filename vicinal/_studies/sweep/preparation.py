"""Validate a sweep, for the command line and for Python."""

import itertools
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal._base.input_snapshot import use_snapshot
from vicinal._base.spelling import choose_spelling, spell_option
from vicinal._base.user_errors import as_user_error
from vicinal._caller.request import limits as _limits
from vicinal._caller.threads.hidden_interrupts import reveal_interrupt
from vicinal._studies.sweep.planning import grid as grids
from vicinal._studies.sweep.prepared_sweep import PreparedSweep
from vicinal._studies.sweep.progress import show_sweep_progress
from vicinal._studies.sweep.running.cell import list_result_columns
from vicinal._studies.sweep.storing.identity import SweepIdentity
from vicinal.errors import UserError
from vicinal.topologies import LoadedScenario, ScenarioError

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._studies.sweep.problems.drawn_sweep import DrawnSweep
    from vicinal._studies.sweep.running.cell import SweepPlan

# These depend on the delays of the virtual network, which the seed sets in any scenario.
_TIMING_METRICS = frozenset({"virtual_seconds", "seconds", "published", "retransmissions"})


def prepare_sweep(
    plan: SweepPlan,
    grid: grids.Grid,
    seeds: Sequence[int],
    out: Path | None,
    axes: Sequence[str] = (),
    drawn: DrawnSweep | None = None,
) -> PreparedSweep:
    """Read a sweep's files and validate it. Raise UserError if it is invalid.

    ``axes`` are those against which its curves will be drawn. With ``drawn``, this validates the first graph
    only, and ``draw_remaining_graphs`` must follow.
    """
    with use_snapshot() as inputs:
        return _prepare_from_snapshot(replace(plan, inputs=inputs), grid, seeds, out, axes, drawn)


def choose_default_seeds(plan: SweepPlan, grid: grids.Grid, shown: Iterable[str]) -> range:
    """Return ten seeds for a command that names none, or one if they would all give the same runs.

    ``shown`` has the metrics and axes that the user has named.
    """
    seeds = range(10)
    if not plan.lockstep and not _TIMING_METRICS.isdisjoint(shown):
        return seeds
    grids.require_few_runs([*map(len, grid.values())])
    with use_snapshot(), _limits.enforce_limits_on_load(plan._execution, again=True):
        return seeds[:1] if grids.is_known_to_ignore_seeds(plan.source, plan.settings, grid, seeds) else seeds


def draw_remaining_graphs(sweep: PreparedSweep, *, progress: bool | None) -> PreparedSweep:
    """Draw the remaining graphs of a sweep from Python."""
    if (drawn := sweep.drawn) is None:
        return sweep
    total = len(sweep.seeds) * drawn.draws_per_seed
    with (
        reveal_interrupt() as is_interrupted,
        show_sweep_progress(total, progress=progress, began=sweep.began, what="graphs") as advance,
    ):
        for _ in itertools.takewhile(lambda _: not is_interrupted(), drawn.draw_all()):
            advance("")
    # With code that reads the seed, a few rows can be equal by chance.
    reads_seed = (sweep.identity.names | drawn.names) & {"seed", "random"}
    alike = drawn.ignores_seeds and not reads_seed and not _scenario_has_chance(sweep)
    return replace(sweep, cells=[*map(drawn.attach, sweep.cells)], alike=alike)


def _scenario_has_chance(sweep: PreparedSweep) -> bool:
    """Return whether the seed changes anything in the scenario of a sweep's first graph."""
    plan = sweep.plan
    settable = {key: values for key, values in sweep.grid.items() if key not in sweep.function_keys}
    with use_snapshot(plan.inputs), _limits.enforce_limits_on_load(plan._execution):
        return len(sweep.seeds) < 2 or grids.seeds_matter(plan.source, plan.settings, settable, sweep.seeds)


def _prepare_from_snapshot(
    plan: SweepPlan,
    grid: grids.Grid,
    seeds: Sequence[int],
    out: Path | None,
    axes: Sequence[str],
    drawn: DrawnSweep | None,
) -> PreparedSweep:
    cells = grids.list_cells(grid, seeds)
    function_keys = drawn.values if drawn else {}
    settable = {key: values for key, values in grid.items() if key not in function_keys}
    with as_user_error(ScenarioError), _limits.enforce_limits_on_load(plan._execution, again=True):
        variants = grids.load_grid_variants(
            plan.source, plan.settings, settable, seeds[0], plan.literal_texts
        )
    _require_free_columns(function_keys, variants)
    if any(variant.spec.record.trace for variant in variants):
        one_run = choose_spelling(command="`vicinal run --trace`", python="vicinal.run(..., trace=True)")
        raise UserError(
            "record.trace: a sweep keeps no runs, so it cannot keep their traces; set record.trace=false, "
            f"and trace one run with {one_run}"
        )
    loaded = variants[0]
    if any(variant._has_script_code for variant in variants):  # named as text
        plan = replace(plan, copies_script=True)
    if plan.curves:
        from vicinal._studies.sweep.running.curves import require_curves

        require_curves(variants, axes, lockstep=plan.lockstep)
    with _limits.enforce_limits_on_load(plan._execution):
        if plan.lockstep and loaded._has_async_agents:
            raise UserError(
                f"{spell_option('lockstep', True)}: the async agents of {loaded.path} have no rounds; omit it"
            )
        # With the user's code, a few rows can be equal by chance.
        may_differ = any(map(grids.may_read_seed, variants)) or plan.copies_script
        seeds_irrelevant = not (may_differ or grids.seeds_matter(plan.source, plan.settings, grid, seeds))
    if loaded.spec.notices is not None:
        plan = replace(plan, ignored_notices=loaded.spec.notices.ignore)
    identity = SweepIdentity(plan, variants, grid, drawn)
    return PreparedSweep(plan, grid, seeds, cells, out, variants, identity, seeds_irrelevant, drawn)


def _require_free_columns(keys: Iterable[str], variants: Sequence[LoadedScenario]) -> None:
    """Refuse a key of the user's functions whose column a result would overwrite."""
    results = {name for loaded in variants for name in list_result_columns(loaded)}
    for key in keys:
        if key in results:
            raise UserError(
                f"grid[{key!r}]: the table has a result of that name; rename the key and your function's "
                f"parameter, or for a rule of the agents, write rules.{key}"
            )
