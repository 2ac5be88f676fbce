"""Private values as an environment, and one primitive of gossip on them as a family."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.mechanisms._result_fields import compare_fields
from vicinal.mechanisms.consensus import scenario
from vicinal.mechanisms.consensus.sections import ConsensusEnvironment, ConsensusMechanism
from vicinal.mechanisms.family import Environment, Family, Forecast, Quantity, later
from vicinal.mechanisms.laws import CONTRACTION, DEVIATION, FEASIBILITY, NASH, RATIONALITY, TAXES

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from pathlib import Path

    import networkx as nx

    from vicinal.mechanisms.family import Amounts, Game, Own, Rules
    from vicinal.mechanisms.laws import Law
    from vicinal.runner.commands.check.evidence import Evidence
    from vicinal.runner.judge.result import Result
    from vicinal.topologies.generators import Section
    from vicinal.topologies.model import Scenario

# Those that count agents, and have no estimate on the way.
COUNTED = ("set", "tree")
EXTREMA = ("minimum", "maximum", "diameter")


class Values(Environment):
    """One or several numbers an agent, which nobody else is told."""

    kind = "consensus"
    wants = "environment.values"
    section: ClassVar[type[Section]] = ConsensusEnvironment
    mechanism = "consensus"

    def build(self, spec: Scenario, graph: nx.DiGraph, folder: Path) -> dict[str, Own]:
        """Drawn or given."""
        return scenario.draw_values(spec.environment, tuple(graph), spec.seed)

    def spelt(self, spec: Scenario, own: Mapping[str, Own]) -> dict[str, Any]:
        """Agent by agent."""
        sections = {"environment": {"kind": self.kind, "values": {i: o["value"] for i, o in own.items()}}}
        if scenario._has_relative_tolerance(spec):  # written out, it would be read back as absolute
            sections["stopping"] = spec.stopping.model_dump(exclude_none=True, exclude={"tolerance"})
        return sections

    def described(self, own: Own) -> tuple[str, Mapping[str, Any]]:
        """The value."""
        return "[environment.values]  private", {"value": own["value"]}


class Consensus(Family):
    """Minimum, maximum, sums and means by messages to neighbours."""

    name = "consensus"
    environments = ("consensus",)
    says = "what its sender has worked out so far: an estimate, or the values that it has gathered"
    section: ClassVar[type[Section]] = ConsensusMechanism
    lives: ClassVar[Mapping[str, str]] = {
        "rounds": "",
        "free": "",
    }  # ``mechanisms.registry`` has them by name
    agreed = ("primitive", "rounds")
    lacks: ClassVar[Mapping[str, str]] = {
        NASH: "a protocol of averages or extrema, no game: there is no Nash message",
        DEVIATION: "no game: nobody is paid, so nothing makes a deviation pay or not",
        FEASIBILITY: "nothing is allocated, and estimates may leave the range of the inputs",
        **dict.fromkeys((TAXES, RATIONALITY), "nothing is allocated, priced or paid"),
        CONTRACTION: "no bound a round is claimed for consensus primitives",
    }

    check = staticmethod(scenario.check_rules)
    check_graph = staticmethod(scenario.check_graph)
    rules = staticmethod(scenario.contract)

    def forecast(self, game: Game, *, thorough: bool = False) -> Forecast | None:
        """Of trimmed averaging whether the graph bears the liars. One that does not is no scenario at all; of
        some nobody can tell."""
        rules = game.rules
        if rules["primitive"] != "trimmed" or not rules["f"]:
            return None
        need, (_, proven) = scenario.robustness(rules["f"], game.graph)
        if proven:
            return None
        text = (
            f"no guarantee: f = {rules['f']} liars need a {need}-robust graph, and whether this one of "
            f"{len(game.own)} agents is {need}-robust is neither proven nor refuted: there is no cut among "
            "balls around agents and the orders by eigenvectors, and the search over all of them was given "
            "up. If there is one, agents on its two sides may keep different values; within the range of the "
            "honest inputs they stay in any case"
        )
        return Forecast(facts={"": text}, doubt=text)

    judge = later("vicinal.mechanisms.consensus.judge:judge")
    laws = later("vicinal.mechanisms.consensus.judge:laws")

    def checked(self, evidence: Evidence) -> Iterator[Law]:
        """Recompute the agents' results, and judge again."""
        from vicinal.mechanisms.consensus._recompute import recompute

        yield compare_fields(evidence.results, recompute(evidence))
        yield from self.laws(evidence.judged())

    def silent(self, rules: Rules) -> bool:
        """Exact primitives measure nothing."""
        return True

    def upgraded(self, found: Mapping[str, Any]) -> dict[str, Any]:
        """Rounds of play had a name of their own."""
        return {"play_rounds": found["primitive_rounds"], **found}

    def quantities(self, found: Result) -> Iterator[Quantity]:
        """Estimates on the way, or how many agents somebody has counted; and how far agents are from rest."""
        from vicinal.mechanisms.consensus.judge import targets

        several = len(found.components) > 1
        if found.primitive in COUNTED:
            sizes = {agent: [float(size)] for agent, size in found.component_size.items()}
            yield _counts(sizes, "all of its part" if several else "all agents")
            yield Quantity(
                "found", "values", "Values found", "unit of the values", found.values, targets(found)
            )
        else:
            wanted = {} if found.primitive == "trimmed" else targets(found)
            yield _estimates(found.primitive, found.values, wanted, several)
        yield Quantity("residual", "residuals", "Residuals", "unit of the values", log=True)

    def aim(self, game: Game) -> Quantity | None:
        """The truth; of the diameter, which nobody has measured, and of trimmed averaging there is none."""
        from vicinal.node.consensus.expected import ConsensusEnvironment as Truth

        primitive = game.rules["primitive"]
        if primitive in COUNTED:
            return _counts({i: [float(len(game.own))] for i in game.own}, "all agents")
        if primitive in ("diameter", "trimmed"):
            return None
        expected = list(Truth({i: own["value"] for i, own in game.own.items()}).expected(primitive))
        return _estimates(primitive, {}, dict.fromkeys(game.own, expected), False)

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
    loose = primitive == "trimmed"
    return Quantity(
        "estimate",
        "estimates",
        "Estimates",
        "unit of the values",
        values,
        targets,
        target=f"the {what}" + (" of its part" if several else ""),
        each="number",
        relative=False,
        together=loose,
        distance="largest difference between estimates" if loose else "largest error of an estimate",
    )
