"""Determine which agents play, and whether a solution is an equilibrium. Both the agents and the runner
use this module.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from vicinal._base.spelling import format_count
from vicinal.errors import VicinalError
from vicinal.mechanisms.dynamic._protocol.beliefs import KEEP
from vicinal.node.protocol.errors import ComponentTooSmall

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.policy import EquilibriumPolicy, PolicyVerification
    from vicinal.mechanisms.dynamic._protocol.schema import DynamicGameRules
    from vicinal.node.protocol.agent_config import AgentId


class NoEquilibrium(ValueError, VicinalError):
    """No equilibrium was found at some beliefs, or the recursion did not converge."""


def select_players(rules: DynamicGameRules, agents: Sequence[AgentId]) -> tuple[AgentId, ...]:
    """Return the players among these agents, in the solver's order. The other agents only relay.

    Raises:
        ComponentTooSmall: if a required player is missing, or fewer than two remain.
    """
    game = rules["game"]
    named = game.get("agents", game.get("players"))
    present = {i for i in agents if named is None or i in named}
    players = tuple(i for i in rules.get("player_order", sorted(present)) if i in present)
    if "agents" in game and (missing := sorted(set(game["agents"]) - set(players))):
        raise ComponentTooSmall(f"{', '.join(missing)} left: the game is not defined without all its players")
    if len(players) < 2:
        raise ComponentTooSmall(
            f"{len(players)} of the players left in its component; the game needs at least 2"
        )
    return players


def why_not_equilibrium(book: EquilibriumPolicy, found: PolicyVerification) -> str | None:
    """Return a message that says why the strategies in ``book`` are not an equilibrium, or None if
    they are.
    """
    keeps = book.terms.unexpected == KEEP
    max_regret = book.terms.tolerance * book.game.largest_reward
    beliefs = ", ".join(
        f"{i} ({' '.join(f'{p:.4g}' for p in pi)})" for i, pi in zip(book.game.agents, found.at, strict=True)
    )
    if found.bellman > max_regret:
        return (
            f"the recursion has not converged: after {format_count(book.terms.sweeps, 'sweep')} values are "
            f"still {found.bellman:.3g} away from those of the prescriptions, and the largest residual is "
            f"{found.residual:.3g}, at the beliefs {beliefs}; expected at most {max_regret:g}"
        )
    if found.residual > max_regret:
        binary = book.game.has_constant_types and {*book.game.types, *book.game.actions} == {2}
        hint = '; mechanism.unexpected = "intuitive2" may have one' if binary and keeps else ""
        return (
            f"no exact solution: at the beliefs {beliefs} the best residual found is {found.residual:.3g}; "
            f"expected at most {max_regret:g} at every point of the grid{hint}"
        )
    return None
