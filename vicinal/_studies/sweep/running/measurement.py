"""Run one scenario and measure it. Sweeps and comparisons get each of their rows from here."""

import math
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.notice import Notice
from vicinal._caller.request.notices import log_notice
from vicinal._functions.answer_check import CONVERGENCE_MEASURES
from vicinal._functions.ending_notes import explain_unknown_waits
from vicinal._functions.expected_answer import find_excepted_agents, to_number_array
from vicinal._results.judge.conclusion import list_outcome_notes
from vicinal._studies.sweep.options import COUNTS, LOST_COLUMN, OUTCOME_METRICS, PARTIAL_COUNTS, SCALE_COLUMN
from vicinal.errors import RunFailed, UserError
from vicinal.interface._run_data.json_values import flatten_numbers
from vicinal.interface.direct import DirectMechanism
from vicinal.node._user_code.source_files import is_bundled
from vicinal.runner._modes.unrecorded_run import run_unrecorded

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._results.judge.result import Result
    from vicinal._results.record.recording.temporary_record import TemporaryRecord
    from vicinal.topologies import LoadedScenario


def measure_scenario(
    loaded: LoadedScenario,
    *,
    lockstep: bool,
    gain: bool,
    out: Path | None = None,
    record_in: TemporaryRecord | None = None,
    only_costs: bool = False,
    stopped: Callable[[], bool] = lambda: False,
    warn: Callable[[str], None] = log_notice,
) -> tuple[Result, dict[str, Any]]:
    """Run a scenario in this process, and return its result and its metrics.

    Args:
        loaded: the scenario.
        lockstep: run without a network, instead of over the virtual one.
        gain: add the metric ``gain``, the most that a false input is found to gain. It is None if no false
            input could be tested, or if none gains and all those of one agent failed.
        out: the directory in which to record the run, if any.
        record_in: without ``out``, an empty record that gets the run's rows and costs.
        only_costs: as for ``run_unrecorded``.
        stopped: polled during unrecorded runs.
        warn: called with each notice.
    Raises:
        UserError, RunFailed, Interrupted: as ``run_unrecorded``.
    """
    if out is None:
        result = run_unrecorded(
            loaded, lockstep=lockstep, stopped=stopped, warn=warn, record_in=record_in, only_costs=only_costs
        )
    else:
        from vicinal.runner.api import run

        mode: dict[str, Any] = {"lockstep": lockstep, "virtual": not lockstep}
        result = run(loaded, out=out, plot=False, progress=False, warn=warn, **mode)
    for notice in list_outcome_notes(result):  # `run` prints them in its table instead
        warn(notice)
    if loaded._runs_function and (reason := explain_unknown_waits(result.numbers)):
        text = f"rounds_without_waits is null, because {reason}; rounds may include waiting, up to its limit"
        warn(Notice("doubtful-record", text))
    row = _extract_metrics(result, loaded)
    if gain:
        row["gain"] = _search_gain(loaded, stopped, warn) if result.passed else None
    return result, row


def _search_gain(
    loaded: LoadedScenario, stopped: Callable[[], bool], warn: Callable[[str], None]
) -> float | None:
    from vicinal._studies.deviate.input_search import describe_foreign_sign, list_caveats, search_scenario

    try:
        findings = search_scenario(loaded, stopped=stopped)
    except (UserError, RunFailed) as error:
        warn(f"the gain was not measured: {str(error).removeprefix(f'{loaded.path}: ')}")
        return None
    if not any(finding.usable_runs for finding in findings):
        warn("the gain was not measured: no false input gave an allocation that its agent can use")
        return None
    if notice := describe_foreign_sign(findings[0], loaded):
        warn(notice)
    for caveat in list_caveats(findings):
        warn(caveat)
    if findings[0].pays:
        return findings[0].gain
    if not is_bundled(loaded.family) and any(
        finding.runs and not finding.usable_runs for finding in findings
    ):
        warn("the gain was not measured: every false input of an agent failed, and no other agent gains")
        return None
    return 0.0


def list_payments(result: Result) -> list[float] | None:
    """Return the agents' payments, or None for a mechanism without money."""
    outcome = result.family.outcome
    if outcome is None or outcome.payment is None:
        return None
    return list(result.numbers.get(outcome.payment.key, {}).values())


def _measure_direct_mechanism(result: Result, loaded: LoadedScenario) -> dict[str, float]:
    """Return the totals that the result of a one-class mechanism lacks."""
    totals, outcome = {}, loaded.family.outcome
    if (payments := list_payments(result)) is not None:
        totals = {"tax_sum": math.fsum(payments), "tax_scale": math.fsum(map(abs, payments))}
    if outcome is not None and outcome.allocation is not None and "welfare" not in result.numbers:
        amounts = {i: flatten_numbers(x) or [] for i, x in result.numbers[outcome.allocation.key].items()}
        totals["welfare"] = loaded.environment.welfare(loaded.game(), amounts)
    return totals


def _extract_metrics(result: Result, loaded: LoadedScenario) -> dict[str, Any]:
    virtual = result.mode == "virtual"
    # Few results have steps, and a missing attribute takes long to word its error.
    row: dict[str, Any] = {
        name: result.numbers.get(name) if name == "steps" else getattr(result, name, None) for name in COUNTS
    }
    row |= {
        "bytes": result.bytes if virtual else None,
        "virtual_seconds": result.seconds if virtual else None,
        "kept": result.passed,
        "verdict": result.verdict,
        "distance": result.numbers.get(
            "allocation_error", result.numbers.get("error", _distance_from_target(result))
        ),
        "bound": result.numbers.get("contraction_bound"),
    }
    if result._tick_seconds:
        row["rounds"] = row["play_rounds"] = None
    metric_names = (
        "price_error",
        "welfare",
        "tax_sum",
        "tax_scale",
        "regret",
        "overshoot",
        *result.family.measures,
    )
    row |= {name: result.numbers.get(name) for name in metric_names}
    row |= _select_optional_numbers(result, loaded)
    if isinstance(loaded.family, DirectMechanism):
        row |= {name: x for name, x in _measure_direct_mechanism(result, loaded).items() if row[name] is None}
    if loaded._runs_function and row.get("mean") is None:
        row |= {name: x for name, x in _measure_infinite_values(result, loaded).items() if row[name] is None}
    if loaded._worlds:
        row |= {f"world.{name}": x for name, x in result.numbers["world"].items() if not isinstance(x, list)}
    # A metric is a single value per run. Discard any dict of per-agent values that the result happens to
    # store under a metric's name.
    row = {name: None if isinstance(value, dict) else value for name, value in row.items()}
    if row["welfare"] is not None and result.numbers.get("optimal_welfare") is not None:
        row["welfare_missing"] = result.optimal_welfare - result.welfare
    if result.numbers.get("status") == "infeasible":  # its numbers are those of a plan that breaks a limit
        row |= dict.fromkeys(row.keys() & {*OUTCOME_METRICS, *result.family.measures})
    return {name: None if isinstance(x, float) and math.isnan(x) else x for name, x in row.items()}


def _measure_infinite_values(result: Result, loaded: LoadedScenario) -> dict[str, float]:
    """Return the metrics that a returned infinity makes infinite. A result is JSON, and so lacks them."""
    excepted = {loaded.nodes[agent] for agent in find_excepted_agents(loaded)}
    values = [value for node, value in result.values.items() if node not in excepted]
    arrays = [
        to_number_array(x) if isinstance(x, int | float | list | tuple | np.ndarray) else None for x in values
    ]
    if any(array is None for array in arrays):
        return {}
    infinite = [x for array in arrays if array is not None for x in array[np.isinf(array)].tolist()]
    if not infinite:
        return {}
    return {"mean": sum(infinite), **({"distance": math.inf} if loaded._expected is not None else {})}


def _select_optional_numbers(result: Result, loaded: LoadedScenario) -> dict[str, object]:
    """Return the numbers for which only some sweeps have a column."""
    numbers = result.numbers
    selected = {name: numbers[name] for name in (*PARTIAL_COUNTS, LOST_COLUMN) if name in numbers}
    if loaded._expected is not None:
        selected |= {name: numbers[name] for name in CONVERGENCE_MEASURES}
        if loaded._runs_function:
            selected[SCALE_COLUMN] = numbers.get("error_scale")
    return selected


def _distance_from_target(result: Result) -> float | None:
    """Return the distance between the run's main output, such as the allocation, and its expected value.

    The main output is the first of ``result.quantities``. A result with a ``certificate`` of its distance
    from equilibrium uses that instead. Return None if there is neither.
    """
    if isinstance(certificate := result.numbers.get("certificate"), float):
        return certificate
    return next((quantity.off for quantity in result.quantities), None)
