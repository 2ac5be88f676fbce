"""The protocol by which agents agree on the mechanism's two parameters before play.

The damping factor xi multiplies a relayed demand at each hop. The price scale delta converts demands to
prices. The protocol also yields a bound that shows whether repeated best response is a contraction.

Each agent contributes numbers computed from its routes and curvature bounds. Their minima and maxima are
flooded, so all agents get identical values. In the default mode this reveals an agent's curvature to its
neighbours, and the largest curvature to all agents (docs/reference/limits.md).

``choose_parameters`` defines the parameters in terms of network-wide minima and maxima.
``agree_on_parameters`` computes those by messages, and ``compute_parameters_centrally`` computes them
centrally before a run.
"""

import math
from collections.abc import Generator, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.goods._protocol import private_contraction, public_contraction
from vicinal.mechanisms.goods._protocol.private_contraction import (
    BLOCK_NORM,
    MAXIMUM_NORM,
    NoConvergenceGuarantee,
)
from vicinal.node.consensus.extremes import maximum, minimum

if TYPE_CHECKING:
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.mechanisms.goods._protocol.private_contraction import ContractionFormulas
    from vicinal.node.consensus.extremes import Numbers
    from vicinal.node.protocol import Heard, Routes, Say
    from vicinal.node.utilities import Utility

# Each hop damps a relayed demand by the factor xi, so a receiver multiplies it by up to xi^-diameter to
# recover it. This limit on the multiplier keeps demands, and their squares in the tax, from overflowing.
_MAX_DECODING_FACTOR = 1e100


@dataclass(frozen=True, slots=True)
class ContractionCertificate:
    """The parameters that the agents agreed on, and the resulting bound on how fast best responses converge.

    Attributes:
        xi: the damping factor.
        delta: the price scale.
        bound: max(xi, max_i L_i), an upper bound on the factor by which one round shrinks the distance of the
            message profile from the Nash message.
        weight_sum: the largest S_i, which ``ContractionFormulas.amplification`` needs.
        norm: the name of the norm in which the bound holds.
        guaranteed: whether the bound is below 1. If not, play may diverge. With floors or ceilings the bound
            is 1, and this flag refers to the bound without them; see ``amplification_with_bounds``.
    """

    xi: float
    delta: float
    bound: float
    weight_sum: float
    norm: str = MAXIMUM_NORM
    guaranteed: bool = True


@dataclass(frozen=True, slots=True)
class ExtremumQuery:
    """A request for the element-wise minimum or maximum of all agents' values."""

    smallest: bool
    values: Numbers


def contraction_formulas(mechanism: str) -> ContractionFormulas:
    """Return the module that holds the named mechanism's formulas for the contraction bound.

    Raises:
        ValueError: for an unknown mechanism.
    """
    match mechanism:
        case "private-goods":
            return private_contraction
        case "public-goods":
            return public_contraction
        case other:
            raise ValueError(f"unknown mechanism {other!r}; expected 'private-goods' or 'public-goods'")


def agree_on_parameters(
    routes: Routes, rules: GoodsRules, utility: Utility
) -> Generator[Say, Heard, ContractionCertificate]:
    """Agree with all other agents on the damping factor xi and the price scale delta, and return them with
    their contraction bound.

    All agents enter and leave in the same round with the same certificate, or raise the same
    ``NoConvergenceGuarantee`` in the same round. See ``choose_parameters`` for arguments and errors.
    """
    choice = choose_parameters(routes, rules, utility)
    query = next(choice)
    while True:
        flood = minimum if query.smallest else maximum
        answer = yield from flood(query.values, routes.diameter)
        try:
            query = choice.send(answer)
        except StopIteration as stop:
            certificate: ContractionCertificate = stop.value
            return certificate


def compute_parameters_centrally(
    everybody: Iterable[tuple[Routes, Utility]], rules: GoodsRules
) -> ContractionCertificate:
    """Compute centrally the parameters and contraction bound that the agents get from
    ``agree_on_parameters``, bit for bit.

    Raises:
        NoConvergenceGuarantee, ValueError: as the agents would.
    """
    choices = [choose_parameters(routes, rules, utility) for routes, utility in everybody]
    queries = [next(choice) for choice in choices]
    while True:
        pick = min if queries[0].smallest else max
        # Add 0.0 to turn -0.0 into 0.0. The agents' flooding protocol does the same, and the results must be
        # identical.
        answer = tuple(pick(v) + 0.0 for v in zip(*(query.values for query in queries), strict=True))
        next_queries = []
        for choice in choices:
            try:
                next_queries.append(choice.send(answer))
            except StopIteration as stop:
                certificate: ContractionCertificate = stop.value
        if not next_queries:
            return certificate
        queries = next_queries


def choose_parameters(
    routes: Routes, rules: GoodsRules, utility: Utility
) -> Generator[ExtremumQuery, Numbers, ContractionCertificate]:
    """Choose the damping factor xi and the price scale delta by the method that ``rules["parameters"]``
    names.

    - "tuned": delta follows from the largest curvature. This converges fastest but reveals that number.
    - "eta": the same formula, with the public bound eta as the curvature.
    - "proof": the conservative procedure of the convergence proof (Theorems 5.4, 5.5).
    - "explicit": ``rules["xi"]`` and ``rules["delta"]`` are validated and used.

    The first two methods choose the xi that minimises the bound. If no xi gives a bound below 1 and
    ``rules["unguaranteed"]`` is set, they choose the xi that would be best if goods did not interact, and the
    certificate has ``guaranteed=False``.

    Args:
        routes: the result of network discovery.
        rules: the public rules, with ``mechanism``, ``parameters``, ``eta`` and the optional keys above.
        utility: this agent's utility. Only its curvature bounds and separability are used.

    Raises:
        NoConvergenceGuarantee: at every agent after the same query, if a bound below 1 is required and not
            met.
        ValueError: for a xi that is too small, or a curvature outside (1/eta, eta).
    """
    formulas = contraction_formulas(rules["mechanism"])
    n, eta = len(routes.agents), float(rules["eta"] or math.inf)
    curvatures = formulas.curvature_range(utility.curvature)
    if not (1.0 / eta < curvatures[0] and curvatures[1] < eta):
        raise ValueError(
            f"agent {routes.me}: {formulas.QUANTITY} in [{curvatures[0]:.6g}, {curvatures[1]:.6g}], "
            f"expected inside (1/eta, eta) = ({1 / eta:.6g}, {eta:.6g})"
        )
    block = False
    if utility.goods > 1:
        (all_separable,) = yield ExtremumQuery(True, (float(utility.separable),))
        block = not all_separable
    span = (1.0 / eta, eta)
    match rules["parameters"]:
        case "tuned":
            span = curvatures
            (highest,) = yield ExtremumQuery(False, (curvatures[1],))
            delta = formulas.tuned_delta(n, highest)
            eps = yield from _agree_on_best_eps(formulas, routes, delta, span, block)
        case "eta":
            delta = formulas.tuned_delta(n, eta)
            eps = yield from _agree_on_best_eps(formulas, routes, delta, span, block)
        case "proof":
            (halvings,) = yield ExtremumQuery(False, (float(formulas.proof_halvings(routes, eta)),))
            eps = formulas.proof_eps(n, int(halvings))
            (ratio,) = yield ExtremumQuery(True, (formulas.proof_ratio(routes, eps),))
            delta = formulas.proof_delta(n, ratio)
        case "explicit":
            xi, delta = float(rules["xi"]), float(rules["delta"])
            if routes.diameter * -math.log(xi) > math.log(_MAX_DECODING_FACTOR) or 1.0 - xi == 1.0:
                raise ValueError(
                    f"xi = {xi}: proxies of agents {routes.diameter} hops away are multiplied by "
                    f"xi^-{routes.diameter}, more than {_MAX_DECODING_FACTOR:g}; expected a xi nearer to 1"
                )
            eps, span = 1.0 - xi, curvatures
    row = formulas.row_bound(routes, eps, delta, *span, block)
    worst, weight = yield ExtremumQuery(False, (row, private_contraction.decoding_weight_sum(routes, eps)))
    bound = max(1.0 - eps, worst)
    norm = BLOCK_NORM if block else MAXIMUM_NORM
    xi = float(rules["xi"]) if rules["parameters"] == "explicit" else 1.0 - eps
    if not bound < 1.0 and not rules.get("unguaranteed"):
        raise NoConvergenceGuarantee(
            f"xi = {xi!r}, delta = {delta!r}: the contraction bound is {bound:.9g} in the {norm}, expected "
            "below 1; to run without a guarantee, set mechanism.unguaranteed"
        )
    if rules.get("bounded"):
        return ContractionCertificate(xi, delta, max(1.0, bound), weight, norm, bound < 1.0)
    return ContractionCertificate(xi, delta, bound, weight, norm, bound < 1.0)


def _agree_on_best_eps(
    formulas: ContractionFormulas, routes: Routes, delta: float, span: tuple[float, float], block: bool
) -> Generator[ExtremumQuery, Numbers, float]:
    """Agree on the damping factor xi that gives the network its best contraction bound, and return eps = 1 -
    xi.

    Each agent proposes the eps that minimises its own bound, and the smallest proposal is used.

    If some agent has no such eps in the block norm, use the maximum norm as if goods did not interact,
    because a run without a guarantee still needs a xi.
    """
    best = formulas.best_eps(routes, delta, *span, block)
    if not block:
        (eps,) = yield ExtremumQuery(True, (best,))
        return eps
    block_eps, fallback_eps = yield ExtremumQuery(True, (best, formulas.best_eps(routes, delta, *span)))
    return block_eps or fallback_eps
