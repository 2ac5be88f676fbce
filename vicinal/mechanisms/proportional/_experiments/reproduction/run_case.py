"""Run one of the markets that test the published claims, and summarise its result."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal.interface.game import Game
from vicinal.mechanisms.proportional._evaluation.equilibrium import MarketPlayers
from vicinal.mechanisms.proportional._experiments.reproduction.instances import RESOURCE_AGENT_ID
from vicinal.mechanisms.proportional._protocol.agent import market_protocol
from vicinal.mechanisms.proportional._protocol.market import Consumer
from vicinal.node.protocol import lockstep

if TYPE_CHECKING:
    from vicinal.mechanisms.proportional._evaluation.equilibrium import MarketClearing
    from vicinal.mechanisms.proportional._experiments.reproduction.instances import MarketCase
    from vicinal.node.protocol import Say

PROTOCOL_PATH = "vicinal.mechanisms.proportional._protocol.agent:market_protocol"
# If players best-respond to each other, a run has reached equilibrium once its error is below this.
BEST_RESPONSE_THRESHOLD = 1e-6
# The same threshold for players that respond to posted prices.
POSTED_PRICE_THRESHOLD = 1e-7


@dataclass(frozen=True, slots=True)
class MarketRun:
    """The stored summary of one run.

    Attributes:
        family, market, at, dynamics, target: copied from the ``MarketCase``.
        consumers, suppliers: the number of players in each role.
        price, equilibrium: the final price and the equilibrium price.
        ratio: welfare divided by optimal welfare.
        regret: the largest regret that a player reported, divided by the price.
        errors: the distance from equilibrium in each round, of the posted price or of price and amounts.
        reached: the first round (sweep, for sequential bids) with a small enough error, or None.
    """

    family: str
    market: str
    at: float
    dynamics: str
    target: int | None
    consumers: int
    suppliers: int
    price: float
    equilibrium: float
    ratio: float
    regret: float
    errors: list[float]
    reached: int | None


def run_market_case(case: MarketCase) -> MarketRun:
    """Run a market with all agents in lockstep in this process, and return a summary. Every other run mode
    gives bit-identical results.
    """
    rules: dict[str, Any] = {
        "mechanism": "proportional",
        "life": PROTOCOL_PATH,
        "dynamics": case.dynamics,
        "answers": case.answers,
        "power": case.power,
        "resource": RESOURCE_AGENT_ID,
        "stopping": {"tolerance": 1e-9},
    }
    graph: nx.DiGraph = nx.DiGraph()
    for i in case.private:
        if i != RESOURCE_AGENT_ID:
            graph.add_edges_from([(i, RESOURCE_AGENT_ID), (RESOURCE_AGENT_ID, i)])
    game = Game(rules, case.private, graph)
    players = MarketPlayers.from_game(game)
    optimum = players.optimum()
    nash = optimum if case.answers == "price-taking" else players.nash_equilibrium()
    errors, first = list[float](), next(iter(players.sides))

    def observe(round_: int, says: Mapping[str, Say]) -> None:
        record = says[RESOURCE_AGENT_ID].record or {}
        if "posted" in record:
            errors.append(abs(record["posted"] / nash.price - 1.0))
        elif case.dynamics != "posting" and (rows := {i: says[i].record for i in players.sides})[first]:
            errors.append(
                _distance_from_equilibrium(players, nash, {i: row or {} for i, row in rows.items()})
            )

    configs = game.parts("reproduce")
    in_neighbours = {i: config.in_neighbours for i, config in configs.items()}
    results = lockstep.run(
        {i: market_protocol(config) for i, config in configs.items()}, in_neighbours, observe
    ).results
    amounts = {i: results[i].allocation[0] for i in players.sides}
    price = results[RESOURCE_AGENT_ID].price
    count = len(players.sides)
    return MarketRun(
        family=case.family,
        market=case.market,
        at=case.at,
        dynamics=case.dynamics,
        target=case.target,
        consumers=count - players.market.suppliers,
        suppliers=players.market.suppliers,
        price=price,
        equilibrium=nash.price,
        ratio=players.welfare(amounts) / optimum.welfare,
        regret=max(results[i].regret for i in amounts) / price,
        errors=errors,
        reached=_rounds_to_equilibrium(case.dynamics, errors, count),
    )


def _distance_from_equilibrium(
    players: MarketPlayers, nash: MarketClearing, rows: Mapping[str, Mapping[str, float]]
) -> float:
    """Return the largest distance of one round's price, demands and supplies from the Nash equilibrium."""
    errors = {i: abs(row["allocation"] - nash.amounts[i]) for i, row in rows.items()}
    buyers = {i for i, player in players.sides.items() if isinstance(player, Consumer)}
    return max(
        abs(next(iter(rows.values()))["price"] / nash.price - 1.0),
        max(errors[i] for i in buyers) / max(nash.amounts[i] for i in buyers),
        max(x for i, x in errors.items() if i not in buyers),
    )


def _rounds_to_equilibrium(dynamics: str, errors: list[float], players: int) -> int | None:
    """Return the number of rounds that a run took to reach equilibrium, or None if it never did.

    With posted prices the first round is counted. With best responses the round of opening bids is not.
    """
    threshold = POSTED_PRICE_THRESHOLD if dynamics == "posting" else BEST_RESPONSE_THRESHOLD
    first = next((k for k, error in enumerate(errors) if error < threshold), None)
    if first is None:
        return None
    if dynamics == "posting":
        return first + 1
    return -(-first // players) if dynamics == "sequential" else first
