"""The mechanism class for consensus runs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.interface.checks import CONTRACTION, DEVIATION, FEASIBILITY, NASH, RATIONALITY, TAXES
from vicinal.interface.game import Precheck
from vicinal.interface.legend import Quantity
from vicinal.interface.mechanism import Mechanism, ProtocolGuarantees, later
from vicinal.interface.outcome import Column, OutcomeSpec
from vicinal.mechanisms._result_fields import compare_fields
from vicinal.mechanisms.consensus import environment
from vicinal.mechanisms.consensus.schema import typed_inputs, typed_rules
from vicinal.mechanisms.consensus.sections import ConsensusMechanism
from vicinal.node.consensus._gossip.accuracy import MOST_RECORDED, norm

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from vicinal.interface.checks import Check
    from vicinal.interface.game import Amounts, Game, Rules
    from vicinal.interface.section import Section
    from vicinal.runner.judge.recorded_run import RecordedRun
    from vicinal.runner.judge.result import Result

# These consensus algorithms have no estimate of the result until they finish. To show progress, they record
# how many agents have been counted so far.
COUNTED = ("set", "tree")
EXTREMA = ("minimum", "maximum", "diameter")


class Consensus(Mechanism):
    """A mechanism that computes a minimum, maximum, sum or mean by messages between neighbours."""

    outcome = OutcomeSpec(allocation=None, payment=None, extra=(Column("value", "values"),))
    judge_accepts_sampled_record = True
    protocol_guarantees = ProtocolGuarantees(deterministic=True, standard_counts=True)
    name = "consensus"
    environments = ("consensus",)
    says = "the sender's current estimate, or the values that it has collected"
    section: ClassVar[type[Section]] = ConsensusMechanism
    protocols: ClassVar[Mapping[str, str]] = {
        "rounds": "vicinal.mechanisms.consensus.agent:consensus",
        "free": "vicinal.mechanisms.consensus.agent:consensus_freely",
    }
    agreed = ("primitive", "rounds")
    not_applicable: ClassVar[Mapping[str, str]] = {
        NASH: "consensus is not a game, so it has no equilibrium",
        DEVIATION: "consensus is not a game, so agents have no payoffs",
        FEASIBILITY: "nothing is allocated, and estimates may leave the range of the inputs",
        **dict.fromkeys((TAXES, RATIONALITY), "nothing is allocated, priced or paid"),
        CONTRACTION: "consensus primitives guarantee no contraction factor per round",
    }
    estimate_footprint = later("vicinal.mechanisms.consensus._footprint:estimate")

    check = staticmethod(environment.check_rules)
    check_graph = staticmethod(environment.check_graph)
    rules = staticmethod(environment.contract)

    def precheck_game(self, game: Game, *, thorough: bool = False) -> Precheck | None:
        """Warn if the graph's robustness for trimmed averaging could be neither proved nor refuted.

        A graph that is provably not robust is already refused when the scenario is loaded.
        """
        rules = typed_rules(game.rules)
        if rules["primitive"] != "trimmed" or not rules["f"]:
            return None
        need, (_, proven) = environment.robustness(rules["f"], game.graph)
        if proven:
            return None
        text = (
            f"no guarantee: f = {rules['f']} Byzantine agents need a {need}-robust graph. Whether this "
            "graph of "
            f"{len(game.private)} agents is {need}-robust is neither proven nor refuted: "
            "no cut was found among "
            "balls around agents and eigenvector orderings, and the exhaustive search reached its "
            "limit. If a cut exists, agents on its two sides may keep different values. Estimates stay "
            "within the range of the honest inputs in any case"
        )
        return Precheck(facts={"": text}, doubt=text)

    judge = later("vicinal.mechanisms.consensus.judge:judge")
    checks = later("vicinal.mechanisms.consensus.judge:laws")

    def verify(self, evidence: RecordedRun) -> Iterator[Check]:
        """Recompute the agents' results and evaluate the checks again."""
        from vicinal.mechanisms.consensus._recompute import recompute

        yield compare_fields(evidence.results, recompute(evidence))
        yield from self.plugin_hooks.checks(evidence.judged())

    def may_skip_measurements(self, rules: Rules) -> bool:
        """Return whether a run may finish without recording measurements. This is always true, because the
        exact consensus algorithms may record none.
        """
        return True

    def upgrade_stored_result(self, found: Mapping[str, Any]) -> dict[str, Any]:
        """Upgrade an older stored result by copying its round count from ``primitive_rounds`` to
        ``play_rounds``.
        """
        return {"play_rounds": found["primitive_rounds"], **found}

    def quantities(self, found: Result) -> Iterator[Quantity]:
        """Yield the quantities to display: estimates or counts of agents, and residuals."""
        from vicinal.mechanisms.consensus.judge import targets

        several = len(found.components) > 1
        if found.primitive in COUNTED:
            sizes = {agent: [float(size)] for agent, size in found.component_size.items()}
            yield _counts(sizes, "all agents of its component" if several else "all agents")
            yield Quantity(
                "found", "values", "Values found", "unit of the values", found.values, targets(found)
            )
        else:
            wanted = {} if found.primitive == "trimmed" else targets(found)
            yield _estimates(found.primitive, found.values, wanted, several)
        yield Quantity("residual", "residuals", "Residuals", "unit of the values", log=True)

    def target(self, game: Game) -> Quantity | None:
        """Return the exact value that the agents should reach, for display, or None if it is not known.

        It is not known for trimmed averaging, nor for the diameter, which has not been computed at this
        point.
        """
        from vicinal.mechanisms.consensus.judge import _problem

        primitive = typed_rules(game.rules)["primitive"]
        if primitive in COUNTED:
            return _counts({i: [float(len(game.private))] for i in game.private}, "all agents")
        if primitive in ("diameter", "trimmed"):
            return None
        expected = list(_problem(typed_inputs(game.private), game.private).exact_result(primitive))
        return _estimates(primitive, {}, dict.fromkeys(game.private, expected), False)

    workloads = later("vicinal.mechanisms.consensus.simulated:WORKLOADS")


def _counts(targets: Amounts, whom: str) -> Quantity:
    return Quantity(
        "known",
        "counts",
        "Agents counted",
        "agents",
        targets=targets,
        target=whom,
        relative=False,
        distance="agents not counted yet",
    )


def _estimates(primitive: str, values: Amounts, targets: Amounts, several: bool) -> Quantity:
    what = primitive if primitive in EXTREMA else "mean"
    if primitive not in EXTREMA and any(len(x) > MOST_RECORDED for x in targets.values()):
        return Quantity(
            "norm",
            "estimates",
            "Norms of the estimates",
            "unit of the values",
            {i: [norm(x)] for i, x in values.items() if x},
            {i: [norm(x)] for i, x in targets.items()},
            target="the norm of the mean",
            each="number",
            relative=False,
            distance="largest error of a norm",
        )
    loose = primitive == "trimmed"
    return Quantity(
        "estimate",
        "estimates",
        "Estimates",
        "unit of the values",
        values,
        targets,
        target=f"the {what}" + (" of its component" if several else ""),
        each="number",
        relative=False,
        together=loose,
        distance="largest difference between estimates" if loose else "largest error of an estimate",
    )
