"""Compare vicinal's central solver with Clarabel on a random network."""

from tests.mechanisms.network.instances import sample_family_network, valuation_spec
from vicinal.mechanisms.network._evaluation import cvxpy_optimum
from vicinal.mechanisms.network._evaluation.optimum import (
    build_welfare_program,
    solve_welfare_program,
)

# The fraction by which Clarabel's welfare may exceed that of vicinal's central solver. This is allowed
# because Clarabel's solution can slightly violate a capacity.
MAX_EXCESS = 1e-8


def compare(family: str, seed: int) -> tuple[float, float]:
    """Return the planner's KKT residual, and the fraction by which Clarabel's welfare is higher.

    Raises:
        NotSolved: by the planner.
        planner.NotSolved: by Clarabel.
    """
    contracts = sample_family_network(family, seed)
    values = {i: c.valuation for i, c in contracts.items()}
    found = solve_welfare_program(build_welfare_program(contracts), values)
    theirs = cvxpy_optimum.solve_with_cvxpy(contracts, {i: valuation_spec(v) for i, v in values.items()})
    welfare = sum(values[i].value(max(0.0, x)) for i, x in theirs.items())
    return found.residual, (welfare - found.welfare) / found.welfare
