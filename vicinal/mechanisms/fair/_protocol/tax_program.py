"""The linear program for budget-balanced, Bayesian incentive-compatible taxes under any prior.

See equation 5.13 of Sinha's thesis and its derivation. SciPy's HiGHS is imported lazily: only one agent
solves the program, and only if ``bayesian_taxes`` has no closed form, as with correlated types.
"""

import itertools
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from vicinal.errors import VicinalError
from vicinal.mechanisms.fair._protocol.allocation import SharingProblem, fair_shares_by_type

if TYPE_CHECKING:
    from vicinal.mechanisms.fair._protocol.beliefs import CommonPrior


# Differences between probabilities below this count as rounding error.
PROBABILITY_TOLERANCE = 1e-9


class TaxProgramUnsolved(RuntimeError, VicinalError):
    """The solver neither found taxes nor proved that none exist."""


@dataclass(slots=True)
class TaxProgram:
    """A linear program that finds the taxes under which truthful reporting beats every misreport by the
    largest margin.

    With taxes t and margin s, the constraints are row . t + s <= bound for each of ``rows``, and row . t = 0
    for each of ``sums``.

    Attributes:
        variables: the number of taxes t.
        size, most: the limits on |t| and on the slack s; None for no limit.
    """

    variables: int
    size: float | None = None
    most: float | None = None
    rows: list[tuple[Mapping[int, float], float]] = field(default_factory=list)
    sums: list[Mapping[int, float]] = field(default_factory=list)

    def maximise_margin(self) -> tuple[float, list[float]]:
        """Return the largest margin by which truthful reporting can beat every misreport, and taxes that
        achieve this margin.

        Raises:
            TaxProgramUnsolved: with the solver's message.
        """
        limits = [(None if self.size is None else -self.size, self.size)] * self.variables
        solution = _solve_linear_program(
            [*[0.0] * self.variables, -1.0],
            self._incentive_constraints(1.0),
            self.sums,
            [*limits, (None, self.most)],
        )
        return solution[-1], solution[:-1]

    def smallest_optimal_taxes(self, unit: float) -> list[float]:
        """Return the smallest taxes that deter misreports by the largest possible margin.

        The size of a set of taxes is its largest absolute value. Raise ``TaxProgramUnsolved`` if the solver
        fails.

        Args:
            unit: the amount of money that the solver sees as 1, since its tolerances are absolute.
        """
        # Make the solution independent of the unit of money. Divide all bounds by that unit and round off the
        # floating-point error, so that the solver always sees the same linear program.
        max_tax, max_margin = (
            None if limit is None else round(limit / unit, 12) for limit in (self.size, self.most)
        )
        rows = [(row, round(bound / unit, 12)) for row, bound in self.rows]
        scaled = TaxProgram(self.variables, max_tax, max_margin, rows, self.sums)
        return [unit * tax for tax in scaled._minimise_taxes()]

    def _minimise_taxes(self) -> list[float]:
        margin, _ = self.maximise_margin()
        last, tax_indices = self.variables, range(self.variables)
        rows = [(row, bound - margin) for row, bound in self._incentive_constraints(0.0)]
        rows += [({k: sign, last: -1.0}, 0.0) for k in tax_indices for sign in (1.0, -1.0)]
        free: list[tuple[float | None, float | None]] = [(None, None)] * self.variables
        return _solve_linear_program([*[0.0] * self.variables, 1.0], rows, self.sums, [*free, (0.0, None)])[
            :-1
        ]

    def _incentive_constraints(self, margin_coefficient: float) -> list[tuple[Mapping[int, float], float]]:
        """Return the linear constraints that make misreports unprofitable.

        They include one extra variable, the margin by which truthful reporting must win.
        ``margin_coefficient`` is that variable's coefficient.
        """
        return [
            ({**row, self.variables: margin_coefficient} if margin_coefficient else row, bound)
            for row, bound in self.rows
        ]


def _solve_linear_program(
    costs: Sequence[float],
    inequalities: Sequence[tuple[Mapping[int, float], float]],
    equalities: Sequence[Mapping[int, float]],
    limits: Sequence[tuple[float | None, float | None]],
) -> list[float]:
    """Solve a linear program, and return the values of its variables.

    The solution x lies within ``limits`` and minimises costs . x. The constraints are row . x <= bound for
    each (row, bound) in ``inequalities``, and row . x = 0 for each row in ``equalities``.
    """
    from scipy.optimize import linprog
    from scipy.sparse import csr_array

    def matrix(rows: Sequence[Mapping[int, float]]) -> Any:
        entries = [(r, c, v) for r, row in enumerate(rows) for c, v in row.items()]
        r, c, v = zip(*entries, strict=True)
        return csr_array((v, (r, c)), shape=(len(rows), len(costs)))

    solution = linprog(
        costs,
        A_ub=matrix([row for row, _ in inequalities]),
        b_ub=[bound for _, bound in inequalities],
        A_eq=matrix(equalities),
        b_eq=[0.0] * len(equalities),
        bounds=limits,
        method="highs",
    )
    if solution.status != 0:
        raise TaxProgramUnsolved(f"the program for taxes was not solved: {solution.message}")
    return [float(x) for x in solution.x]


@dataclass(frozen=True, slots=True)
class TypeProfileGame:
    """A small game tabulated over all profiles, that is, all combinations of the agents' types. Each agent
    has its own prior, in which types may be correlated.

    Attributes:
        types: each agent's number of types.
        worth: ``[i][reports][true type]``, agent i's valuation of its share.
        priors: ``[i][type profile]``, the probability (> 0) that agent i assigns to the profile.
    """

    types: tuple[int, ...]
    worth: Sequence[Mapping[tuple[int, ...], Sequence[float]]]
    priors: Sequence[Mapping[tuple[int, ...], float]]

    @property
    def profiles(self) -> list[tuple[int, ...]]:
        """All combinations of one type per agent, in lexicographic order."""
        return list(itertools.product(*map(range, self.types)))

    def conditional_profiles(self, agent: int, kind: int) -> Iterator[tuple[tuple[int, ...], float]]:
        """Return the combinations of types in which ``agent`` has type ``kind``, each with its probability
        conditional on that type.
        """
        profiles = [psi for psi in self.profiles if psi[agent] == kind]
        total = math.fsum(self.priors[agent][psi] for psi in profiles)
        return ((psi, self.priors[agent][psi] / total) for psi in profiles)

    def misreports(self) -> Iterator[tuple[int, int, int]]:
        """Yield every possible misreport as (agent, true type, reported type)."""
        for i, n in enumerate(self.types):
            yield from ((i, k, j) for k in range(n) for j in range(n) if j != k)

    def solve_balanced_taxes(
        self, size: float | None = None, most: float | None = 1.0
    ) -> tuple[float, dict[tuple[int, ...], list[float]]]:
        """Find the budget-balanced taxes that best deter agents from misreporting their types.

        Return the smallest expected loss from a misreport, which the taxes maximise, and the taxes, indexed
        [reported types][agent]. A negative loss means that no balanced taxes make truthful reporting optimal.

        Args:
            size, most: the limits on |tax| and on the slack. With correlated types one is needed, because
                bets on the other reports can create unlimited slack.
        """
        profiles, n = self.profiles, len(self.types)
        offsets = {psi: n * k for k, psi in enumerate(profiles)}
        program = TaxProgram(n * len(profiles), size, most)
        for i, k, j in self.misreports():
            row: dict[int, float] = {}
            bound = []
            for psi, p in self.conditional_profiles(i, k):
                reported = replace_agent_type(psi, i, j)
                row[offsets[psi] + i], row[offsets[reported] + i] = p, -p
                bound.append(p * (self.worth[i][psi][k] - self.worth[i][reported][k]))
            program.rows.append((row, math.fsum(bound)))
        program.sums = [{offsets[psi] + i: 1.0 for i in range(n)} for psi in profiles]
        margin, taxes = program.maximise_margin()
        return margin, {psi: taxes[offset : offset + n] for psi, offset in offsets.items()}

    def satisfies_condition_b(self) -> bool:
        """Return whether the priors satisfy condition (B) of Sinha's thesis, one of two conditions for the
        existence of budget-balanced taxes.

        It requires that no non-negative weighting of misreports shifts all agents' beliefs by the same
        nonzero vector.

        Together with (A2), it guarantees budget-balanced taxes. It always holds for independent types.
        """
        beliefs = [
            [dict(self.conditional_profiles(i, k)) for k in range(n)] for i, n in enumerate(self.types)
        ]
        if all(_same(agent_beliefs, i) for i, agent_beliefs in enumerate(beliefs)):
            return True
        import numpy as np
        from scipy.optimize import linprog

        misreports, profiles = list(self.misreports()), self.profiles
        # An agent's belief about the others depends on its own type, so a misreport implies a different
        # belief. moved[i, profile, m] is how much misreport m changes the probability that agent i assigns to
        # a type profile.
        shifts = np.zeros((len(self.types), len(profiles), len(misreports)))
        for column, (i, theta, reported) in enumerate(misreports):
            for row, psi in enumerate(profiles):
                if psi[i] == reported:
                    shifts[i, row, column] = (
                        beliefs[i][reported][psi] - beliefs[i][theta][replace_agent_type(psi, i, theta)]
                    )
        differences = (shifts[1:] - shifts[:1]).reshape(-1, len(misreports))
        # Search for a counterexample: a mixture of misreports that shifts all agents' beliefs by the same
        # nonzero vector. A linear program cannot require a vector to be nonzero, so maximise and minimise a
        # random projection of it instead. A nonzero vector almost surely has a nonzero projection.
        total = np.random.default_rng(0).normal(size=len(profiles)) @ shifts[0]
        for sign in (1.0, -1.0):
            solution = linprog(
                -sign * total,
                A_eq=np.vstack([differences, np.ones(len(misreports))]),
                b_eq=[0.0] * len(differences) + [1.0],
                method="highs",
            )
            # SciPy gives a faulty model the same status as an infeasible one.
            is_infeasible = solution.status == 2 and "infeasible" in solution.message
            if solution.status != 0 and not is_infeasible:
                raise TaxProgramUnsolved(f"condition (B) was not decided: {solution.message}")
            if solution.status == 0 and -solution.fun > PROBABILITY_TOLERANCE:
                return False
        return True


def tabulate_type_profiles(setting: SharingProblem, beliefs: CommonPrior, agents: int) -> TypeProfileGame:
    """Tabulate the valuations and the common prior for every combination of the agents' types."""
    types = len(setting.types)
    shares_by_profile: dict[tuple[int, ...], tuple[float, ...]] = {}
    prior: dict[tuple[int, ...], float] = {}
    for psi in itertools.product(range(types), repeat=agents):
        shares_by_profile[psi] = fair_shares_by_type(setting, tuple(psi.count(k) for k in range(types)))
        prior[psi] = math.fsum(
            w * math.prod(p[k] for k in psi) for w, p in zip(beliefs.weather, beliefs.priors, strict=True)
        )
    values = [
        {
            psi: [setting.value(shares[psi[i]], k) for k in range(types)]
            for psi, shares in shares_by_profile.items()
        }
        for i in range(agents)
    ]
    return TypeProfileGame((types,) * agents, values, [prior] * agents)


def replace_agent_type(psi: tuple[int, ...], agent: int, kind: int) -> tuple[int, ...]:
    """Return the tuple ``psi`` of all agents' types, with the type of ``agent`` replaced by ``kind``."""
    return (*psi[:agent], kind, *psi[agent + 1 :])


def _same(beliefs: Sequence[Mapping[tuple[int, ...], float]], agent: int) -> bool:
    return all(
        abs(p - beliefs[0][replace_agent_type(psi, agent, 0)]) <= 1e-12
        for belief in beliefs[1:]
        for psi, p in belief.items()
    )
