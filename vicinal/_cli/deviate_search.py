"""``vicinal deviate --search``: look for a profitable false input, and print the result."""

import json
from typing import TYPE_CHECKING

from vicinal._base.amounts import format_amount
from vicinal._base.spelling import format_count
from vicinal._cli import standard_streams
from vicinal.errors import UserError
from vicinal.interface._false_inputs.input_changes import format_values

if TYPE_CHECKING:
    import argparse

    from vicinal._studies.deviate.input_search import FalseInput
    from vicinal.topologies import LoadedScenario


def run_search(loaded: LoadedScenario, agents: list[str], arguments: argparse.Namespace) -> int:
    """Search and print the findings. Return 1 if a false input pays although payments are "vcg"."""
    from rich.console import Console

    from vicinal._results.record.run_files import directory
    from vicinal._show.progress_counter import ProgressCounter
    from vicinal._studies.deviate.input_search import (
        DEFAULT_AGENTS,
        DEFAULT_RUNS,
        report_evidence,
        search_scenario,
    )
    from vicinal.interface.direct import DirectMechanism
    from vicinal.node._user_code.source_files import is_bundled

    runs: int | None = arguments.runs
    if runs is not None and runs < 1:
        raise UserError(f"--runs {runs}: expected a whole number >= 1")
    out = None if arguments.out is None else directory.create_run_directory(arguments.out, "search")
    max_runs = (runs or DEFAULT_RUNS) * (len(agents) or min(DEFAULT_AGENTS, len(loaded.agents)))
    may_probe = not agents and isinstance(loaded.family, DirectMechanism)
    may_reshape = runs is None and not is_bundled(loaded.family)
    total = None if may_probe or may_reshape else max_runs
    with ProgressCounter(Console(stderr=True), "runs", total, quiet=arguments.quiet) as counter:
        findings = search_scenario(loaded, agents, runs, counter.advance)
    report_evidence(findings)
    per_agent = [
        finding.as_dict() | {"name": loaded.labels.get(finding.agent, finding.agent)} for finding in findings
    ]
    data = {
        **per_agent[0],
        "agents": per_agent,
        "usable_runs": sum(finding.usable_runs for finding in findings),
    }
    if out is not None:
        directory.write_json(out / "search.json", data)
    violates_guarantee = findings[0].pays and getattr(loaded.spec.mechanism, "payments", None) == "vcg"
    if arguments.json:
        lines = [json.dumps(data, allow_nan=False)]
    else:
        lines = format_findings(findings, loaded)
        if violates_guarantee:
            lines.append('FAILED: with payments = "vcg", no false input should gain')
    standard_streams.write_result("\n".join(lines) + "\n")
    return int(violates_guarantee)


def format_findings(findings: list[FalseInput], loaded: LoadedScenario) -> list[str]:
    """Return the lines that describe the search's findings, the best first."""
    from vicinal._studies.deviate.input_search import describe_foreign_sign

    described = [_describe_finding(finding, loaded) for finding in findings]
    usable = sum(finding.usable_runs for finding in findings)
    tested = sum(bool(finding.usable_runs) for finding in findings)
    effort = f"(tried {tested} of {len(loaded.agents)} agents in {format_count(usable, 'usable run')})"
    unusable = ""
    if skipped := sum(finding.skipped for finding in findings):
        unusable = f" {format_count(skipped, 'further run')} failed or gave an unusable allocation."
    is_exact = len(findings) == len(loaded.agents) and all(finding.exact for finding in findings)
    if findings[0].pays:
        first = f"best false input: {described.pop(0)} {effort}"
        last = f"These gains are lower bounds.{unusable}"
    elif usable:
        first = f"no false input was found that gains {effort}"
        last = f"That is no proof.{unusable}"
    else:
        first = "nothing was tested: no false input gave an allocation that its agent can use"
        last = "Choose other agents with --agent, or use --strategy."
    if is_exact:
        last = f"This is exact: each agent tried every input of the declared type.{unusable}"
    notices = [notice for finding in findings if (notice := describe_foreign_sign(finding, loaded))]
    return [first, *(f"  {line}" for line in [*described, *notices]), last]


def _describe_finding(finding: FalseInput, loaded: LoadedScenario) -> str:
    name = loaded.labels.get(finding.agent, finding.agent)
    if finding.pays:
        share = 100 * (finding.relative_gain or 0.0)
        percent = f" ({share:{',.0f' if share >= 10 else '.2g'}} %)" if share else ""
        text = f"{name} gains {format_amount(finding.gain, 3)}{percent} with {format_values(finding.input)}"
    elif not finding.runs:
        text = f"{name} has no other valid and usable input nearby"
    elif not finding.usable_runs:
        text = f"{name} is untested: its {format_count(finding.runs, 'run')} failed or were unusable"
    else:
        text = f"{name} gains nothing"
        text += f" beyond the accuracy of the runs, {finding.noise:.1e}" if finding.noise else ""
    if finding.exact:
        text += ", after trying every input"
    if finding.doubtful_input is not None and finding.doubtful_gain is not None:
        misreport = format_values(finding.doubtful_input)
        gain = format_amount(finding.doubtful_gain, 3)
        text += f"; it gains {gain} with {misreport}, if that can be misreported"
    if finding.bound is not None:
        capped = getattr(loaded.spec.environment, "price_cap", None) is not None
        input_kind = "false input that keeps prices within price_cap" if capped else "false input"
        text += f"; no {input_kind} gains more than {format_amount(finding.bound, 3)}"
    return text
