"""Broadcast the equilibrium strategies from the agent that solves the game to the others, which
verify them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.dynamic.book import More, PolicyBook
from vicinal.mechanisms.dynamic.recursion import PolicyTable
from vicinal.mechanisms.dynamic.simplex import grid
from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol.shapes import many, real, row

if TYPE_CHECKING:
    from collections.abc import Generator

    from vicinal.mechanisms.dynamic.solver import Solver
    from vicinal.node.protocol.part import AgentId
    from vicinal.node.protocol.protocol import Accepts

# A round number that no run reaches. Agents use it as the broadcast's final round until they learn the real
# one, and as the upper limit when validating counters in messages.
NEVER = 2**62
# The maximum number of points that a message may add to the grid of beliefs about one player.
MOST = 2000


def tell(
    me: AgentId, teller: AgentId, solver: Solver, diameter: int
) -> Generator[Say, Heard, tuple[PolicyBook, int]]:
    """Distribute the tables of equilibrium strategies. The agent ``teller`` computes and sends them, and
    every other agent receives and relays them.

    The solving agent runs one sweep per round and then broadcasts one table per round. The others forward
    each new table in the next round, so it reaches all agents within ``diameter`` rounds. The last table is
    flagged and determines the final round.

    On any strongly connected graph, all agents finish in the same round with the same tables.

    Returns:
        The policy tables and the number of sweeps.
    """
    game, terms = solver.game, solver.terms
    many = 1 if terms.endless else terms.stages
    tables: list[PolicyTable] = []
    more: More = ()
    round_, sweeps, newest, end = 0, 0, -1, NEVER
    fresh: Any = None
    while round_ < end:
        record = None
        if me == teller and len(tables) < many:
            swept = solver.run_to_sweep(sweeps)
            if swept is None:
                more = solver.solve_policy().more
                tables.append(solver.solve_policy().tables[len(tables)])
                fresh = (round_, len(tables) == many, sweeps, more, tables[-1].values, tables[-1].theta)
                end = round_ + diameter if fresh[1] else end
            else:
                record, sweeps = {"change": swept.change, "residual": swept.residual}, sweeps + 1
        if round_ == end:  # the diameter is 0, so there is no other agent to send the tables to
            break
        accepts = _accepts(solver)
        heard = yield Say(fresh, kind="solving", accepts=accepts, record=record)
        fresh = None
        for body in heard.messages.values():
            if body is not None and me != teller and body[0] > newest:
                fresh, newest = body, body[0]
        if fresh is not None:
            _, last, sweeps, more, values, theta = fresh
            tables.append(PolicyTable(np.array(values), np.array(theta)))
            end = newest + diameter if last else end
        round_ += 1
    if len(tables) != many:
        raise ValueError(f"agent {teller} sent {len(tables)} tables; expected {many}")
    return PolicyBook(game, terms, more, tuple(tables)), sweeps


def _accepts(solver: Solver) -> Accepts:
    game, terms = solver.game, solver.terms
    rules = sum(k * a for k, a in zip(game.types, game.actions, strict=True))

    def accepts(body: object, src: AgentId) -> bool:
        match body:
            case None:
                return True
            case (
                int(round_),
                bool(),
                int(sweeps),
                tuple(more),
                np.ndarray() as values,
                np.ndarray() as theta,
            ):
                if not (0 <= round_ < NEVER and 0 <= sweeps < NEVER and _points(more, game.types)):
                    return False
                points = grid(game.types, terms.grid, more).size
                shapes = values.shape == (points, sum(game.types)) and theta.shape == (points, rules)
                return shapes and bool((theta >= 0.0).all())
            case _:
                return False

    return accepts


def _points(more: tuple[object, ...], types: tuple[int, ...]) -> bool:
    """Validate the extra points for the belief grid that arrived in a message. ``more`` must hold one list
    of points per player.
    """
    return row(*(many(real(0.0, 1.0), 0, MOST if k == 2 else 0) for k in types))(more)
