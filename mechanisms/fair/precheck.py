"""Check before a run that taxes can make truthful reporting optimal at the requested level of fairness."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.interface.game import Precheck
from vicinal.mechanisms.fair import alone, cycles, tables
from vicinal.mechanisms.fair.dominant import largest_eps, witness
from vicinal.mechanisms.fair.environment import counts_of
from vicinal.mechanisms.fair.expected import NotTruthful
from vicinal.mechanisms.fair.interim import externality, gains
from vicinal.mechanisms.fair.nudges import bound
from vicinal.mechanisms.fair.program import Unsolved, profiles
from vicinal.mechanisms.fair.schema import fair_rules
from vicinal.mechanisms.fair.terms import (
    beliefs_of,
    expected_taxes,
    setting_of,
    shared_setting,
    solver_of,
)

if TYPE_CHECKING:
    from vicinal.interface.game import Game
    from vicinal.mechanisms.fair.allocation import SharingProblem
    from vicinal.mechanisms.fair.beliefs import Beliefs


# The maximum number of type combinations for which the prior is tested. The test (`Profiles.satisfies_condition_b`)
# checks condition (B) of Sinha's thesis, which guarantees that budget-balanced taxes exist. It takes
# quadratic time.
MOST_PROFILES = 1024


def dominant(game: Game) -> Precheck:
    """Refuse the run if no taxes make truthful reporting dominant at its fairness parameter eps. In either
    case, report the largest eps that works.
    """
    setting, agents = setting_of(fair_rules(game)), len(game.private)
    limit = largest_eps(setting.with_fairness(0.0), agents)
    high = witness(setting, agents)
    if high is not None:
        return Precheck(
            refuse=f"mechanism.eps: got {setting.eps:g}: not implementable: no taxes make truthful reporting "
            f"optimal for agent {min(game.private)} where {high} of the other {agents - 1} are of the "
            f"high type; expected at most eps_max = {limit:.6g}"
        )
    facts: dict[str, Any] = {"eps": setting.eps}
    if limit is None:
        facts["eps_max"] = "none: truthful taxes exist for every eps"
    else:
        facts["eps_max"] = f"{limit:.6g}  (up to this eps, taxes can make truthful reporting dominant)"
    return Precheck("how fair the shares can be", facts)


def bayesian(game: Game, *, thorough: bool = False) -> Precheck:
    """Refuse the run unless taxes can make truthful reporting optimal in expectation.

    Report the smallest expected loss from a misreport. If ``thorough`` is true, also evaluate the sufficient
    conditions for budget-balanced taxes.

    The conditions are not necessary, so feasibility is decided by constructing the taxes.
    """
    rules = fair_rules(game)
    beliefs, agents = beliefs_of(rules), len(game.private)
    setting = shared_setting(rules, agents)
    try:
        if (solver := solver_of(rules)) is None:
            room = cycles.room(gains(setting, beliefs, agents))
            expected_taxes(rules, counts_of(game))
        else:
            room = solver.smallest_misreport_loss(setting, beliefs, agents, solver.solve_tax_table(setting, beliefs, agents))
            rounding = tables.BALANCED * tables.largest(setting, agents)
            if solver is alone and abs(room) <= rounding:
                return Precheck(
                    refuse='mechanism.taxes: got "unique", but a misreport pays as much as the truth under '
                    'any such taxes, as when both reports get the same share; expected "balanced"'
                )
            if room < -rounding:
                only = " and the only equilibrium" if solver is alone else " on average"
                raise NotTruthful(f"no taxes make truthful reporting optimal{only}")
    except ImportError:
        return Precheck(
            refuse="mechanism.taxes: one agent has to solve a linear program for them, and SciPy is missing; "
            "install it with: pip install 'vicinal[taxes]'"
        )
    except (NotTruthful, Unsolved) as error:
        return Precheck(refuse=f"mechanism.eps: got {setting.eps:g}: not implementable: {error}")
    facts: dict[str, Any] = {
        "eps": setting.eps,
        "room": f"{room:.6g}  (smallest expected loss from a misreport under balanced taxes)",
    }
    if rules["taxes"] == "unique":
        facts["room"] = f"{room:.6g}  (smallest loss from a misreport in the iterated elimination)"
    nudge = rules["nudge"]
    if (nudge or thorough) and rules["taxes"] == "balanced" and beliefs.are_types_independent:
        limit = bound(setting_of(rules), beliefs, agents)
        if nudge and not nudge < limit:
            return Precheck(
                refuse=f"mechanism.nudge: got {nudge:g}; expected less than {limit:.6g}: with a larger "
                "nudge, a misreport may be profitable or form an equilibrium"
            )
        facts["nudge"] = (
            f"{nudge:g}  (below {limit:.6g} truthful reporting is the only equilibrium, if nudges are "
            "continuous)"
        )
    if thorough:
        with_supplier, without = (
            externality(setting, beliefs, agents, supplier=supplier) for supplier in (True, False)
        )
        holds = "holds" if max(with_supplier, without) > 0.0 else "fails"
        facts["(A2)"] = f"{holds}: H = {without:.6g}, {with_supplier:.6g} with the supplier"
        facts["(B)"] = _identified(setting, beliefs, agents)
    return Precheck("Bayesian incentive compatibility", facts, {"room": room})


def _identified(setting: SharingProblem, beliefs: Beliefs, agents: int) -> str:
    if beliefs.are_types_independent:
        return "holds: types are independent"
    if len(setting.types) ** agents > MOST_PROFILES:
        return f"not checked: more than {MOST_PROFILES} profiles of types"
    return "holds" if profiles(setting, beliefs, agents).satisfies_condition_b() else "fails"
