"""The declaration of the properties that a mechanism claims for its outcomes."""

from collections.abc import Mapping, Sequence
from typing import Literal, get_args

from vicinal.interface.suggestions import did_you_mean

RunClaim = Literal["efficiency", "feasibility", "individual-rationality", "budget-balance", "no-deficit"]
KitClaim = Literal[
    "equal-treatment", "name-independence", "graph-independence", "solver-independence", "pareto-efficiency"
]
RUN_CLAIMS: tuple[RunClaim, ...] = get_args(RunClaim)
KIT_CLAIMS: tuple[KitClaim, ...] = get_args(KitClaim)


class Claims:
    """The properties that a mechanism guarantees. Assign an instance to the class attribute ``claims``.

    Every run checks ``efficiency``, ``feasibility``, ``individual-rationality``, ``budget-balance`` and
    ``no-deficit`` if they are claimed. ``check_claims`` of the conformance kit tests ``equal-treatment``,
    ``name-independence``, ``graph-independence``, ``solver-independence`` and ``pareto-efficiency``, which
    need further runs or a search.

    A claim holds if:

    - ``efficiency``: the sum of utilities minus the cost equals that of ``optimum``, which the mechanism must
      have.
    - ``feasibility``: ``is_feasible``, which the mechanism must have, accepts the allocation.
    - ``individual-rationality``: no agent's utility minus payment is below its ``outside_utility``, by
      default 0.
    - ``budget-balance``, ``no-deficit``: the payments sum to ``allocation_cost``, by default 0, or to at
      least that.
    - ``equal-treatment``: identical agents get the same outcome, also when one agent is given another's
      input.
    - ``name-independence``: reversing or rotating the ids changes no agent's outcome. Inputs must refer to
      agents by id, not by position.
    - ``graph-independence``: the outcome is the same on a complete graph, a path and a star.
    - ``solver-independence``: the outcome is the same with each of ``solvers``.
    - ``pareto-efficiency``: neither the optimum nor a small feasible change is better for one agent and worse
      for none. If anybody pays, none has a higher welfare.

    In a run, differences are relative, and may reach ``stopping.tolerance``. Unclaimed properties are shown
    without a verdict. With a separate ``Environment``, the methods belong to it, and take the game first.

    Args:
        names: the claimed properties.
        disclaimed: a property that the mechanism cannot guarantee -> the reason, which is shown to users.
        solvers: for ``solver-independence``, the settings of ``[mechanism]`` that select each solver.
    Raises:
        ValueError: for an unknown property, one that is both claimed and disclaimed, or
            ``solver-independence`` with fewer than two solvers.
    """

    def __init__(
        self,
        *names: RunClaim | KitClaim,
        disclaimed: Mapping[str, str] | None = None,
        solvers: Sequence[Mapping[str, object]] = (),
    ) -> None:
        self.disclaimed, self.solvers = dict(disclaimed or {}), tuple(solvers)
        known = (*RUN_CLAIMS, *KIT_CLAIMS)
        for name in (*names, *self.disclaimed):
            if name not in known:
                hint = did_you_mean(str(name), known)
                raise ValueError(f"unknown claim {name!r}; expected one of {', '.join(known)}{hint}")
        self.names = frozenset[str](names)
        if both := sorted(self.names & self.disclaimed.keys()):
            raise ValueError(f"{both[0]!r} is both claimed and disclaimed; expected one of the two")
        if "solver-independence" in names and len(self.solvers) < 2:
            raise ValueError("'solver-independence' is claimed; expected two or more `solvers` to compare")

    def __contains__(self, name: str) -> bool:
        return name in self.names

    def __repr__(self) -> str:
        return f"Claims({', '.join(map(repr, sorted(self.names)))})"

    def explain_absence(self, name: str) -> str:
        """Return the text for a property that is not claimed, with the mechanism's reason if it gives one."""
        return f"not claimed: {self.disclaimed[name]}" if name in self.disclaimed else "not claimed"


def get_claims(mechanism: object) -> Claims | None:
    """Return a mechanism's claims, or None if it declares none.

    An attribute ``claims`` of another type is ignored, because a mechanism may have a parameter of that name.
    """
    claims = getattr(mechanism, "claims", None)
    return claims if isinstance(claims, Claims) else None
