"""Run one scenario in every mode, and find the first message or result in which the modes differ."""

import json
import tempfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from itertools import zip_longest
from pathlib import Path
from typing import TYPE_CHECKING, Any, Unpack

from vicinal._caller.request.notices import log_notice, skip_ignored
from vicinal._caller.threads.blocking import run_blocking
from vicinal.errors import RunFailed, UserError
from vicinal.node._user_code.given_code import keeps_given_code
from vicinal.runner._async_runs.broken_condition import require_conditions_to_hold
from vicinal.topologies import LoadedScenario
from vicinal.topologies._python_api import from_python
from vicinal.topologies._python_api.agent_argument import list_conditions

if TYPE_CHECKING:
    from vicinal._caller.request.keywords import AgentArgument, AllModesKeywords
    from vicinal._results.judge.result import Result

_REFERENCE = "in processes"
_PROCESS_OPTIONS = ("broker", "ca", "cert", "key")
_MAX_SHOWN_CHARS = 200
_CAUSES = (
    "Common causes are the order of a set, state in a module, an unseeded generator, the clock, a file that "
    "agents write, and rounding with synchrony.exact = false."
)


@dataclass
class _ModeRun:
    """What happened in one mode.

    Attributes:
        traces: agent -> the ``hashes`` of its messages by round, and its ``result``.
    """

    traces: dict[str, dict[str, Any]] = field(default_factory=dict)
    notices: list[str] = field(default_factory=list)
    result: Result | None = None
    error: RunFailed | None = None


@keeps_given_code
def assert_same_in_all_modes(
    source: Any, agent: AgentArgument | None = None, **arguments: Unpack[AllModesKeywords]
) -> Result:
    """Assert that every agent sends the same messages and returns the same result in processes, in virtual
    time and in lockstep. A scenario with faults has no run in lockstep.

    Args:
        source, agent: as for ``vicinal.run``.
        arguments: as for ``vicinal.run``, without ``lockstep``, ``virtual`` and ``page``. ``hosts`` adds a
            run on that many hosts. The run with one process per agent is kept if ``out`` is given.
    Returns:
        The result of the run with one process per agent. Of its checks, only ``eventually`` is asserted.
    Raises:
        AssertionError: naming the mode, and the first round and agent that differ, or the error if only some
            modes fail.
        RunFailed: if every mode fails.
        vicinal.topologies.ScenarioError, UserError: as for ``vicinal.run``, or if the agents do not run in
            synchronous rounds.

    Examples:
        >>> import vicinal
        >>> from vicinal.runner.testing import assert_same_in_all_modes
        >>> def local_maximum(config):
        ...     heard = yield vicinal.Say(config.private)
        ...     return max(config.private, *heard.broadcasts.values())
        >>> numbers = {0: 3, 1: 8}
        >>> assert_same_in_all_modes([(0, 1)], local_maximum, private=numbers).values
        {0: 8, 1: 8}
    """
    __tracebackhide__ = True  # pytest then shows the caller's line
    for name in ("lockstep", "virtual"):
        if name in arguments:
            raise TypeError(
                f"assert_same_in_all_modes() has no argument {name!r}, because it runs every mode"
            )
    if "page" in arguments:
        raise TypeError("assert_same_in_all_modes() has no argument 'page'; watch a run with vicinal.run")
    conditions = list_conditions(arguments)
    remaining: dict[str, Any] = {"agent": agent, **arguments, **conditions}
    warn = remaining.pop("warn", log_notice)
    loaded = _load_scenario(source, remaining, warn)
    modes = _list_modes(loaded, remaining)
    with tempfile.TemporaryDirectory(prefix="vicinal-") as folder:
        runs = {
            mode: _run_mode(loaded, {"out": Path(folder, str(k)), "plot": False, **remaining, **options})
            for k, (mode, options) in enumerate(modes.items())
        }
    for notice in dict.fromkeys(notice for run in runs.values() for notice in run.notices):
        warn(notice)
    reference = runs.pop(_REFERENCE)
    for mode, run in runs.items():
        if difference := _describe_difference(mode, run, reference):
            notices = [f"Notice {_REFERENCE}: {text}" for text in reference.notices]
            notices += [f"Notice {mode}: {text}" for text in run.notices]
            raise AssertionError("\n".join([difference, *(notices or [_CAUSES])]))
    if reference.error is not None:
        raise reference.error
    assert reference.result is not None
    result = reference.result if "out" in modes[_REFERENCE] else replace(reference.result, run_dir=None)
    if any(conditions.values()):
        require_conditions_to_hold(result, loaded)
    return result


def _load_scenario(source: Any, arguments: dict[str, Any], warn: Callable[[str], None]) -> LoadedScenario:
    """Remove the arguments that describe the scenario, and return that scenario."""
    problem_arguments = {name: arguments.pop(name, None) for name in from_python.SCENARIO_ARGUMENTS}
    changes = {name: value for name, value in problem_arguments.items() if value is not None}
    if isinstance(source, LoadedScenario) and not changes:
        loaded = source
    else:
        loaded = from_python.scenario_from_arguments(source, **changes)
        for note in loaded.notes:
            skip_ignored(loaded, warn)(note)
    if loaded.spec.synchrony.mode != "rounds":
        raise UserError(
            f"{loaded.path}: the messages of asynchronous agents depend on timing, so the modes cannot be "
            "compared; expected agents in synchronous rounds"
        )
    return loaded


def _list_modes(loaded: LoadedScenario, arguments: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """Remove the options that apply to only some modes, and return each mode's options."""
    over_broker = {name: arguments.pop(name, None) for name in _PROCESS_OPTIONS}
    modes = {_REFERENCE: dict(over_broker)}
    if (out := arguments.pop("out", None)) is not None:
        modes[_REFERENCE]["out"] = out
    if (hosts := arguments.pop("hosts", None)) is not None:
        modes[f"with hosts={hosts}"] = {"hosts": hosts, **over_broker}
    if loaded.spec.faults is None:
        modes["in lockstep"] = {"lockstep": True}
    modes["in virtual time"] = {"virtual": True}
    return modes


def _run_mode(loaded: LoadedScenario, options: Mapping[str, Any]) -> _ModeRun:
    from vicinal.runner import api

    run = _ModeRun()
    _, chosen = api.split_arguments({**options, "warn": run.notices.append}, "assert_same_in_all_modes")
    try:
        run.result = run_blocking(api.run_loaded(loaded, chosen, traces=run.traces))
    except RunFailed as error:
        run.error = error
    return run


def _describe_difference(mode: str, run: _ModeRun, reference: _ModeRun) -> str | None:
    """Describe the first way in which a run differs from that in processes, or return None."""
    if run.error is not None and reference.error is not None:
        return None
    if reference.error is not None:
        return f"the run finishes {mode}, but fails {_REFERENCE}: {reference.error}"
    if run.error is not None:
        return f"the run finishes {_REFERENCE}, but fails {mode}: {run.error}"
    if only_once := sorted(run.traces.keys() ^ reference.traces.keys()):
        return f"agent {only_once[0]} has a result only {mode if only_once[0] in run.traces else _REFERENCE}"
    if first := _find_first_different_message(run, reference):
        round_, agent = first
        for mode_name, mode_run in ((mode, run), (_REFERENCE, reference)):
            if round_ == len(mode_run.traces[agent]["hashes"]):
                return f"round {round_}: agent {agent} has already returned, but only {mode_name}"
        return f"round {round_}: agent {agent} sends another message {mode} than {_REFERENCE}"
    for agent in sorted(run.traces):
        returned, expected = (
            _format_result(mode_run.traces[agent]["result"]) for mode_run in (run, reference)
        )
        if returned != expected:
            returned, expected = _cut_to_difference(returned, expected)
            return f"agent {agent} returns {returned} {mode}, but {expected} {_REFERENCE}"
    return None


def _find_first_different_message(run: _ModeRun, reference: _ModeRun) -> tuple[int, str] | None:
    """Return the earliest round in which an agent's messages differ, and the first such agent."""
    differences = []
    for agent, trace in run.traces.items():
        for round_, (digest, reference_digest) in enumerate(
            zip_longest(trace["hashes"], reference.traces[agent]["hashes"])
        ):
            if digest != reference_digest:
                differences.append((round_, agent))
                break
    return min(differences, default=None)


def _format_result(result: object) -> str:
    """Return a result as JSON, which shows every bit of a number. A protocol function's value comes first."""
    if isinstance(result, dict) and "value" in result:
        result = {"value": result["value"], **result}
    return json.dumps(result, default=lambda array: array.tolist())


def _cut_to_difference(first: str, second: str) -> list[str]:
    """Shorten two texts to the place where they begin to differ."""
    position = next(k for k, (a, b) in enumerate(zip_longest(first, second)) if a != b)
    start = max(0, position - _MAX_SHOWN_CHARS // 2)
    end = start + _MAX_SHOWN_CHARS
    return [
        f"{'...' if start else ''}{text[start:end]}{'...' if end < len(text) else ''}"
        for text in (first, second)
    ]
