"""Check before a run that taxes can make truthful reporting optimal at the requested level of fairness."""

from typing import TYPE_CHECKING, Any

from vicinal._base.system.installation import install_extra_command
from vicinal.interface.game import Precheck
from vicinal.mechanisms.fair._protocol import correlated_taxes, difference_constraints, unique_taxes
from vicinal.mechanisms.fair._protocol.bayesian_taxes import NoTruthfulTaxes
from vicinal.mechanisms.fair._protocol.dominant_taxes import find_untruthful_case, largest_truthful_eps
from vicinal.mechanisms.fair._protocol.interim import smallest_misreport_externality, truthful_advantages
from vicinal.mechanisms.fair._protocol.nudges import largest_allowed_nudge
from vicinal.mechanisms.fair._protocol.outcome_rules import (
    bayesian_taxes_by_type,
    build_common_prior,
    build_problem_with_reserve,
    build_sharing_problem,
    tax_table_solver,
)
from vicinal.mechanisms.fair._protocol.schema import fair_rules
from vicinal.mechanisms.fair._protocol.tax_program import TaxProgramUnsolved, tabulate_type_profiles
from vicinal.mechanisms.fair._scenario.environment import count_agents_by_type

if TYPE_CHECKING:
    from vicinal.interface.game import Game
    from vicinal.mechanisms.fair._protocol.allocation import SharingProblem
    from vicinal.mechanisms.fair._protocol.beliefs import CommonPrior


# The maximum number of type combinations for which the prior is tested. The test
# (`TypeProfileGame.satisfies_condition_b`) checks condition (B) of Sinha's thesis, which guarantees that
# budget-balanced taxes exist. It takes quadratic time.
MAX_PROFILES = 1024


def require_dominant_taxes(game: Game) -> Precheck:
    """Refuse the run if no taxes make truthful reporting dominant at its fairness parameter eps. In either
    case, report the largest eps that works.
    """
    problem, agents = build_sharing_problem(fair_rules(game)), len(game.private)
    limit = largest_truthful_eps(problem.with_fairness(0.0), agents)
    high = find_untruthful_case(problem, agents)
    if high is not None:
        return Precheck(
            refuse=f"mechanism.eps: got {problem.eps:g}: not implementable: no taxes make truthful reporting "
            f"optimal for agent {min(game.private)} where {high} of the other {agents - 1} are of the "
            f"high type; expected at most eps_max = {limit:.6g}"
        )
    facts: dict[str, Any] = {"eps": problem.eps}
    if limit is None:
        facts["eps_max"] = "none: truthful taxes exist for every eps"
    else:
        facts["eps_max"] = f"{limit:.6g}  (up to this eps, taxes can make truthful reporting dominant)"
    return Precheck("how fair the shares can be", facts)


def require_bayesian_taxes(game: Game, *, thorough: bool) -> Precheck:
    """Refuse the run unless taxes can make truthful reporting optimal in expectation.

    Report the smallest expected loss from a misreport. If ``thorough`` is true, also evaluate the sufficient
    conditions for budget-balanced taxes.

    The conditions are not necessary, so feasibility is decided by constructing the taxes.
    """
    rules = fair_rules(game)
    common_prior, agents = build_common_prior(rules), len(game.private)
    problem = build_problem_with_reserve(rules, agents)
    try:
        if (solver := tax_table_solver(rules)) is None:
            margin = difference_constraints.largest_common_slack(
                truthful_advantages(problem, common_prior, agents)
            )
            bayesian_taxes_by_type(rules, count_agents_by_type(game))
        else:
            margin = solver.smallest_misreport_loss(
                problem, common_prior, agents, solver.solve_tax_table(problem, common_prior, agents)
            )
            rounding = correlated_taxes.BALANCE_TOLERANCE * correlated_taxes.largest_allowed_tax(
                problem, agents
            )
            if solver is unique_taxes and abs(margin) <= rounding:
                return Precheck(
                    refuse='mechanism.taxes: got "unique", but a misreport pays as much as the truth under '
                    'any such taxes, as when both reports get the same share; expected "balanced"'
                )
            if margin < -rounding:
                only = " and the only equilibrium" if solver is unique_taxes else " on average"
                raise NoTruthfulTaxes(f"no taxes make truthful reporting optimal{only}")
    except ImportError:
        return Precheck(
            refuse="mechanism.taxes: one agent has to solve a linear program for them, and SciPy is missing; "
            f"install it with: {install_extra_command('taxes')}"
        )
    except (NoTruthfulTaxes, TaxProgramUnsolved) as error:
        return Precheck(refuse=f"mechanism.eps: got {problem.eps:g}: not implementable: {error}")
    facts: dict[str, Any] = {
        "eps": problem.eps,
        "room": f"{margin:.6g}  (smallest expected loss from a misreport under balanced taxes)",
    }
    if rules["taxes"] == "unique":
        facts["room"] = f"{margin:.6g}  (smallest loss from a misreport in the iterated elimination)"
    nudge = rules["nudge"]
    if (nudge or thorough) and rules["taxes"] == "balanced" and common_prior.are_types_independent:
        limit = largest_allowed_nudge(build_sharing_problem(rules), common_prior, agents)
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
        with_supplier, without_supplier = (
            smallest_misreport_externality(problem, common_prior, agents, supplier=supplier)
            for supplier in (True, False)
        )
        holds = "holds" if max(with_supplier, without_supplier) > 0.0 else "fails"
        facts["(A2)"] = f"{holds}: H = {without_supplier:.6g}, {with_supplier:.6g} with the supplier"
        facts["(B)"] = _describe_identifiability(problem, common_prior, agents)
    return Precheck("Bayesian incentive compatibility", facts, {"room": margin})


def _describe_identifiability(problem: SharingProblem, common_prior: CommonPrior, agents: int) -> str:
    if common_prior.are_types_independent:
        return "holds: types are independent"
    if len(problem.types) ** agents > MAX_PROFILES:
        return f"not checked: more than {MAX_PROFILES} profiles of types"
    return (
        "holds" if tabulate_type_profiles(problem, common_prior, agents).satisfies_condition_b() else "fails"
    )
