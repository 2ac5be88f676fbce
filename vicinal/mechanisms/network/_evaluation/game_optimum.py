"""Solve a run's welfare program once, although the check before the run and the judge both need it."""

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


def solve_game_optimum(game: Game, contracts: Mapping[str, NetworkContract]) -> NetworkOptimum:
    """Solve for the ``contracts`` that ``build_game_contracts`` gave for a game, and keep the result.

    Each run begins with this, because a user's utility may give other values than in the scenario's last run.
    """
    optimum = solve_optimum(contracts)
    _last_solved[game.graph] = _Solved(game.private, game.rules, frozenset(contracts), optimum)
    return optimum


def find_game_optimum(game: Game, contracts: Mapping[str, NetworkContract]) -> NetworkOptimum:
    """Return what ``solve_game_optimum`` has kept for this game and these agents, or else call it."""
    last = _last_solved.get(game.graph)
    if last and last.private is game.private and last.rules == game.rules and last.agents == set(contracts):
        return last.optimum
    return solve_game_optimum(game, contracts)
