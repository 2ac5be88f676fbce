"""Small test problems for voting, assignment, dynamic games and averaging. Their answers follow from symmetry
or dominance.
"""

from collections.abc import Mapping
from typing import Any

from vicinal.mechanisms.testing.round_numbers._sampler import AMOUNT_UNITS, MONEY_UNITS, CaseSampler
from vicinal.mechanisms.testing.unit_invariance import Case
from vicinal.node.consensus._primitives.catalogue import GOSSIP_AVERAGES

# The allowed error in the probabilities of a random assignment. It is large because the mechanism only
# approximates them, by averaging over finitely many auctions.
_LOTTERY_TOLERANCE = 0.02


def _build_lottery_case(
    sampler: CaseSampler,
    environment: dict[str, Any],
    scores: Mapping[str, list[float]],
    answer: Mapping[str, list[float]],
) -> Case:
    def scenario(amount: float, money: float) -> dict[str, Any]:
        scaled = {i: [score * money for score in row] for i, row in scores.items()}
        return sampler.build_scenario({**environment, "scores": scaled})

    return Case(sampler.name, scenario, answer, MONEY_UNITS, tolerance=_LOTTERY_TOLERANCE)


def build_voting_case(sampler: CaseSampler) -> Case:
    """Build a vote on two alternatives, each preferred by half of the agents. In the variant ``corner`` the
    vote is unanimous instead. In ``zeros`` it is unanimous except for one indifferent agent.
    """
    unanimous = sampler.shape in ("corner", "zeros")
    scores = {i: [0.0, score] for i, score in sampler.draw_integer_per_agent(1, 10).items()}
    if not unanimous:
        for i in sampler.random.sample(sampler.agents, len(scores) // 2):
            scores[i].reverse()
    if sampler.shape == "zeros":
        scores["a2"] = [0.0, 0.0]
    answer = dict.fromkeys(scores, [0.0, 1.0] if unanimous else [0.5, 0.5])
    return _build_lottery_case(sampler, {"kind": "alternatives", "alternatives": 2}, scores, answer)


def build_assignment_case(sampler: CaseSampler) -> Case:
    """Build an assignment or matching problem in which each agent has a different favourite. In the variant
    ``ties``, all agents have the same scores instead.

    ``corner``: only the favourite has any value. ``zeros``: one agent is indifferent.
    """
    matching = sampler.mechanism == "apex-matching"
    size = len(sampler.agents) // (2 if matching else 1)
    favourites = sampler.random.sample(range(size), size)
    if matching:
        favourites += [favourites.index(k) for k in range(size)]
    answer = {
        i: [float(k == best) for k in range(size)] for i, best in zip(sampler.agents, favourites, strict=True)
    }
    highest = 0 if sampler.shape == "corner" else 9
    scores = {
        i: [10.0 if best else sampler.draw_integer(0, highest) for best in row] for i, row in answer.items()
    }
    if sampler.shape == "ties":
        scores, answer = dict.fromkeys(scores, scores["a1"]), {i: [1 / size] * size for i in scores}
    elif sampler.shape == "zeros":
        scores["a2"] = [0.0] * size
    return _build_lottery_case(sampler, {"kind": "partners" if matching else "items"}, scores, answer)


def build_dynamic_game_case(sampler: CaseSampler) -> Case:
    """Build a two-player, two-stage game in which action k is dominant for a player of type k.

    ``corner``: the types are common knowledge. ``zeros``: an action does not affect the other player.
    """
    gain = sampler.draw_integer_per_agent(1, 9)
    spillover = sampler.draw_integer_per_agent(0, 0 if sampler.shape == "zeros" else 9)
    drawn, both = sampler.draw_integer_per_agent(0, 1), (0, 1)
    types = {i: int(drawn[i]) for i in (sampler.agents[0], sampler.agents[-1])}

    def describe_player(index: int, agent: str, money: float) -> dict[str, Any]:
        def reward(type_index: int, *actions: int) -> float:
            return money * (
                gain[agent] * (actions[index] == type_index) + spillover[agent] * actions[1 - index]
            )

        tables = [[[reward(type_index, a, b) for b in both] for a in both] for type_index in both]
        return {
            "types": ["t0", "t1"],
            "type": f"t{types[agent]}",
            "actions": ["left", "right"],
            "prior": [float(k == types[agent]) if sampler.shape == "corner" else 0.5 for k in both],
            "rewards": [[tables[(s, t)[index]] for t in both] for s in both],
        }

    def scenario(amount: float, money: float) -> dict[str, Any]:
        players = {agent: describe_player(index, agent, money) for index, agent in enumerate(types)}
        return sampler.build_scenario({"kind": "typed-game", "stages": 2, "players": players})

    return Case(sampler.name, scenario, {i: [k, k] for i, k in types.items()}, MONEY_UNITS, key="actions_of")


def build_averaging_case(sampler: CaseSampler) -> Case:
    """Build an averaging problem. In the variant ``corner`` the values sum to 0; in ``zeros`` all are 0."""
    values = sampler.draw_integer_per_agent(0, 0 if sampler.shape == "zeros" else 10)
    if sampler.shape == "corner":
        values["a1"] -= sum(values.values())
    primitive = sampler.random.choice(list(GOSSIP_AVERAGES))

    def scenario(amount: float, money: float) -> dict[str, Any]:
        scaled = {i: value * amount for i, value in values.items()}
        return sampler.build_scenario({"kind": "consensus", "values": scaled}, primitive=primitive)

    mean = sum(values.values()) / len(values)
    return Case(
        sampler.name,
        scenario,
        dict.fromkeys(values, mean),
        AMOUNT_UNITS,
        key="values",
        rounds_depend_on_units=True,
    )
