"""Solve a scenario's welfare program once, although the check before its run and the judge both need it."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple
from weakref import WeakKeyDictionary

from vicinal.mechanisms.network._evaluation.optimum import NetworkOptimum, solve_optimum

if TYPE_CHECKING:
    import networkx as nx

    from vicinal.interface.game import Game
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract


class _Solved(NamedTuple):
    private: object
    rules: object
    agents: frozenset[str]
    optimum: NetworkOptimum


# A scenario builds a new game for each caller, but always with its own graph. So an entry ends with it.
_last_solved: WeakKeyDictionary[nx.DiGraph, _Solved] = WeakKeyDictionary()


def find_game_optimum(game: Game, contracts: Mapping[str, NetworkContract]) -> NetworkOptimum:
    """Return the optimum of the ``contracts`` that ``build_game_contracts`` gave for a game's agents."""
    agents = frozenset(contracts)
    last = _last_solved.get(game.graph)
    if last is None or last.private is not game.private or (last.rules, last.agents) != (game.rules, agents):
        last = _last_solved[game.graph] = _Solved(game.private, game.rules, agents, solve_optimum(contracts))
    return last.optimum
