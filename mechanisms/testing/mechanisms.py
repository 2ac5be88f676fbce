"""Conformance checks for mechanisms that are written as a ``Contract``: a class that gives one agent's
allocation, tax and best response.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.mechanisms.testing import incentives, messages, welfare
from vicinal.mechanisms.testing.equilibrium import find_nash
from vicinal.mechanisms.testing.instance import Instance
from vicinal.mechanisms.testing.report import Finding, Report, _finding_name

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping

    from vicinal.mechanisms.testing.instance import Build, Draw, Hears, Profile
    from vicinal.mechanisms.testing.norms import Contraction
    from vicinal.mechanisms.testing.problems import Problem
    from vicinal.node.protocol.part import AgentId
    from vicinal.node.utilities import Utility

# The checks in the order in which they run. Later checks rely on the properties tested by earlier ones.
LAWS: Mapping[str, Callable[[Instance], Finding]] = {
    "well formed": messages.well_formed,
    "deterministic": messages.deterministic,
    "messages untouched": messages.untouched,
    "accepts its own messages": messages.accepts_its_own,
    "refuses other bodies": messages.refuses_others,
    "distributed": messages.distributed,
    "own price": messages.own_price,
    "concave": incentives.concave,
    "best response is best": incentives.best_response,
    "contraction": incentives.contracts,
    "fixed point": incentives.fixed_point,
    "residual": welfare.residuals,
    "spread": welfare.spreads,
    "no profitable deviation": incentives.no_deviation,
    "feasible": welfare.feasible,
    "efficient": welfare.efficient,
    "budget balance": welfare.balanced,
    "individual rationality": welfare.rational,
}
_OF_THE_PROBLEM = {"feasible", "efficient", "individual rationality"}
_AT_NASH = {*_OF_THE_PROBLEM, "residual", "no profitable deviation", "budget balance"}


def check_mechanism(
    build: Build,
    hears: Hears,
    utilities: Mapping[AgentId, Utility],
    problem: Problem | None = None,
    *,
    nash: Profile | None = None,
    contraction: Contraction | None = None,
    without: Collection[str] = (),
    draw: Draw | None = None,
    seed: int = 0,
) -> Report:
    """Run the conformance checks on one instance of a mechanism.

    Exceptions raised by a contract propagate, except those from ``accepts``, which are reported as findings.

    Args:
        build: takes ``hears`` and ``utilities``, and returns each agent's contract.
        hears: each agent's in-neighbours.
        utilities: each agent's valuation.
        problem: the planner's problem: ``Shares``, ``Common`` or a custom ``Problem``. Without it,
            feasibility, efficiency and individual rationality are not checked.
        nash: the Nash message, if known. By default it is computed by best responses or Newton's method.
        contraction: the claimed contraction of best responses, if any.
        without: the checks to skip. "well formed" always runs.
        draw: samples an agent's message, for mechanisms that do not accept arbitrary numbers.
        seed: the random seed. The same arguments always give the same report.
    Returns:
        A report with one finding per check. If "well formed" fails, the other checks are skipped.
    Raises:
        ValueError: for an unknown name in ``without``, or if contracts, utilities and ``hears`` do not have
            the same agents.
    """
    without = {_finding_name(name) for name in without}
    if unknown := without - set(LAWS):
        raise ValueError(f"unknown checks {sorted(unknown)}; expected some of {list(LAWS)}")
    contracts = build(hears, utilities)
    if not set(contracts) == set(hears) == set(utilities):
        raise ValueError(
            f"got contracts for {sorted(contracts)} and utilities for {sorted(utilities)}; expected "
            f"{sorted(hears)}"
        )
    instance = Instance(
        build, hears, utilities, problem, contraction, seed, draw, contracts, nash, "as given"
    )
    findings = [messages.well_formed(instance)]
    others = [law for law in LAWS if law != findings[0].law]
    if findings[0].broken:
        findings += [Finding(law, None, 0, "messages are not well formed") for law in others]
        return Report(_subject(instance), tuple(findings))
    if nash is None:
        found, how = find_nash(instance)
        instance = replace(instance, nash=found, found=how if found is None else f"found by {how}")
    for law in others:
        if law in without or (law == "contraction" and contraction is None):
            findings.append(Finding(law, None, 0, "not claimed"))
        elif law in _OF_THE_PROBLEM and problem is None:
            findings.append(Finding(law, None, 0, "no problem was given"))
        elif law in _AT_NASH and instance.nash is None:
            findings.append(Finding(law, None, 0, "there is no Nash message"))
        else:
            findings.append(LAWS[law](instance))
    return Report(_subject(instance), tuple(findings))


def _subject(instance: Instance) -> str:
    first = instance.agents[0]
    name, goods = type(instance.contracts[first]).__name__, instance.utilities[first].goods
    return f"{name}, {len(instance.agents)} agents, K = {goods}, seed {instance.seed}"
