"""Define how a player can deviate in a dynamic game, and compute its expected payoff from doing so."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.interface.deviations import DeviationModel
from vicinal.mechanisms.dynamic._protocol.schema import dynamic_inputs, dynamic_rules
from vicinal.mechanisms.dynamic._protocol.strategies import STRATEGIES

if TYPE_CHECKING:
    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Game, Results
    from vicinal.interface.strategies import Strategy
    from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array


class DynamicGameDeviations(DeviationModel):
    """Exact expected payoffs of unilateral deviations, computed over all reachable beliefs.

    The other players follow the equilibrium, and their types follow the prior.
    """

    protocol: ClassVar[str] = "vicinal.mechanisms.dynamic._protocol.strategies:acting"
    strategies: Mapping[str, type[Any]] = STRATEGIES

    def unilateral_payoffs(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """Return each agent's expected payoff as a function of its strategy, given its true type."""
        from vicinal.errors import UserError
        from vicinal.mechanisms.dynamic._evaluation.payoffs import game_and_players
        from vicinal.mechanisms.dynamic._protocol import reachable_beliefs
        from vicinal.mechanisms.dynamic._protocol.solver import cached_solver

        _, players = game_and_players(game)
        reachable = reachable_beliefs.enumerate_reachable_beliefs(
            cached_solver(dynamic_rules(game), players).solve_policy()
        )
        if reachable is None:
            raise UserError(
                f"the game can reach more than {reachable_beliefs.MAX_REACHABLE_BELIEFS} beliefs; "
                "reduce environment.stages"
            )
        if relays := [i for i in agents if i not in players]:
            raise UserError(f"--agent {relays[0]}: this agent only relays messages; choose a player")

        def payoff(agent: str, strategy: Strategy, round_: int) -> float:
            type_index = int(dynamic_inputs(game)[agent]["type"])

            def choose(q: Array, gamma: Array, x: int, stage: int) -> float:
                pmf = strategy.act(gamma, x, stage) if hasattr(strategy, "act") else gamma[x]
                return float(q @ pmf)

            return float(reachable.expected_payoffs(players.index(agent), choose)[type_index])

        return {agent: partial(payoff, agent) for agent in agents}
