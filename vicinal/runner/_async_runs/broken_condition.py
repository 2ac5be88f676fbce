"""The ``Failure`` that ``vicinal.run`` raises for a condition that it was given as an argument."""

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal._explore.errors import Failure
from vicinal._explore.reporting.diagram import draw_diagram
from vicinal._explore.reporting.events import TraceEvent
from vicinal._explore.setup import Setup
from vicinal._explore.traced_run import TracedRun
from vicinal._results.record.journal.run_trace import RunTrace
from vicinal._results.record.run_files.final_reports import REPORTS_FILE, read_all_final_reports
from vicinal._results.record.run_files.message_diagram import locate_cause, read_diagram
from vicinal.node._async.waiting import describe_reported_waits
from vicinal.node._user_code.imports import import_object
from vicinal.node._user_code.script_objects import function_name
from vicinal.node._values.nodes import Nodes
from vicinal.node.protocol._measuring.evidence import RUN_FLAWS_KEY
from vicinal.topologies._graphs.agent_names import name_agents_in
from vicinal.topologies.faults import FaultsSection

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.topologies import LoadedScenario


def require_conditions_to_hold(result: Result, loaded: LoadedScenario) -> None:
    """Raise ``Failure`` for the first condition of a run that has failed, or could test nothing."""
    for check, flaw in result.numbers.get(RUN_FLAWS_KEY, {}).items():
        raise _build_failure(check, {"kind": "run", "flaw": flaw}, result, loaded)
    for condition in result.numbers.get("conditions", ()):
        if condition["flaw"]:
            raise _build_failure(function_name(import_object(condition["name"])), condition, result, loaded)


def _build_failure(
    check: str, condition: Mapping[str, Any], result: Result, loaded: LoadedScenario
) -> Failure:
    time = result.numbers.get("ended_at", result.seconds)
    verdict = f"{check}{' ' if condition['flaw'].startswith('at ') else ': '}{condition['flaw']}"
    if condition["kind"] == "eventually" and result.run_dir is not None:
        verdict += _describe_waits(Path(result.run_dir), loaded)
    paragraphs = [verdict]
    diagram = ""
    events = []
    if result.run_dir is not None:
        paragraphs.append(f"The run is stored in {result.run_dir}.")
        if events := [TraceEvent(*event) for event in read_diagram(Path(result.run_dir))]:
            diagram = draw_diagram(events, loaded.agents, loaded.nodes)
            paragraphs.append(diagram)
    failure = Failure(
        "\n\n".join(paragraphs),
        check=check,
        reason=condition["flaw"].removeprefix(f"at {time:.3f} s: "),
        time=time,
        seed=loaded.rules.get("seed", loaded.spec.seed),
        faults=(loaded.spec.faults or FaultsSection()).model_dump(mode="json", exclude_defaults=True),
        diagram=diagram,
    )
    failure._verdict = verdict
    failure._cause = locate_cause(events)
    if result.run_dir is not None and loaded.spec.record.trace:
        failure._traced = _read_traced_run(Path(result.run_dir), loaded, result.run)
    return failure


def _describe_waits(run_dir: Path, loaded: LoadedScenario) -> str:
    """Return a line for each place at which async agents were waiting when the run ended."""
    if not (loaded._has_async_agents and (run_dir / REPORTS_FILE).exists()):
        return ""
    reports = read_all_final_reports(run_dir, loaded.agents, some=True)
    lines = "".join(f"\n{sentence}" for sentence in describe_reported_waits(reports))
    return name_agents_in(lines, loaded.nodes)


def _read_traced_run(run_dir: Path, loaded: LoadedScenario, run: str) -> TracedRun:
    agent = import_object(loaded.rules["function"])
    setup = Setup(loaded.parts(run), Nodes(loaded.nodes.items()), agent, duration=0.0)
    return TracedRun.from_setup(setup, RunTrace.read(run_dir, loaded))
