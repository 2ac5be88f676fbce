"""Run a scenario in this process without a run directory, for commands that need many runs."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.node.utilities import UtilityError
from vicinal.runner._judge import precheck
from vicinal.runner._judge.components import MembershipLog
from vicinal.runner._judge.result import evaluate_reports
from vicinal.runner._judge.run_statistics import RunReports
from vicinal.runner.errors import RunFailed, UserError

if TYPE_CHECKING:
    from collections.abc import Callable

    from vicinal.runner._judge.result import Result
    from vicinal.topologies import LoadedScenario


def run_unrecorded(
    loaded: LoadedScenario,
    *,
    lockstep: bool,
    stopped: Callable[[], bool] = lambda: False,
    warn: Callable[[str], None] = lambda text: None,
) -> Result:
    """Run a scenario in lockstep or over the virtual network, and evaluate it.

    Raises:
        UserError: if the scenario is refused.
        RunFailed: if the run does not finish, or cannot be evaluated.
        Interrupted: if ``stopped()`` becomes true.
    """
    precheck.require_solvable(loaded, warn)
    # Make the run id as long as the ids of `vicinal run`. Every message contains the id, so its length
    # affects the byte counts.
    spec, run = loaded.spec, f"{str(loaded.spec.name)[:32]}-00000000-000000-0000"
    roll = MembershipLog()
    parts = {i: replace(part, record_every=0) for i, part in loaded.parts(run).items()}
    if lockstep:
        if spec.faults is not None or spec.synchrony.mode != "rounds":
            raise UserError(
                "there is no network in lockstep, but [faults] and asynchronous mode need one; omit "
                "--lockstep"
            )
        from vicinal.runner._virtual.lockstep import run_scenario_in_lockstep

        reports, seconds = run_scenario_in_lockstep(parts, stopped=stopped)
    elif loaded._has_async_agents:
        from vicinal.runner._async_runs.virtual_run import run_async_agents_virtually

        reports, seconds = run_async_agents_virtually(parts, spec.faults, roll, stopped=stopped)
    else:
        from vicinal.runner._virtual.virtual_time import run_virtual

        reports, seconds = run_virtual(
            parts,
            spec.seed,
            faults=spec.faults,
            durable=spec.recovery.durable != "none",
            stopped=stopped,
            roll=roll,
        )
    mode = "lockstep" if lockstep else "virtual"
    try:
        return evaluate_reports(loaded, RunReports(run, mode, reports, seconds, roll=roll))
    except UtilityError as error:
        raise RunFailed(f"the agents finished, but the optimum could not be computed: {error}") from error
