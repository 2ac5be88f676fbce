"""The nodes that were present in each round of a protocol function. They follow from the seed."""

from itertools import compress
from typing import TYPE_CHECKING, Any

from vicinal._results.judge.departures import find_departed_agents
from vicinal._results.judge.node_keys import KeyingNodes
from vicinal.node.protocol._rules.churn import Churn, Presence

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result


def list_present_nodes(result: Result) -> list[frozenset[Any]]:
    """Return ``result.present``. A user's result keeps it, because loops read it in every round."""
    shown = result.nodes.shown if isinstance(result.nodes, KeyingNodes) else {}
    if "present" not in shown:
        shown["present"] = None, _draw_present_nodes(result._by_id)
    present: list[frozenset[Any]] = shown["present"][1]
    return present


def _draw_present_nodes(result: Result) -> list[frozenset[Any]]:
    departed = find_departed_agents(result)
    nodes = {agent: node for agent, node in result.nodes.items() if agent not in departed}
    rounds = result.rounds - result.numbers.get("acting_rounds", 0)
    if "churn" not in result.numbers:
        return [frozenset(nodes.values())] * rounds
    churn = Churn(**result.numbers["churn"])
    by_agent = [Presence(churn, agent).list_states(rounds) for agent in nodes]
    return [frozenset(compress(nodes.values(), states)) for states in zip(*by_agent, strict=True)]
