"""Step the agents of a game in this process, without a network or a record."""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal._base.system.blas_threads import limit_to_one_thread
from vicinal.interface.checks import REPLAY_CHECK
from vicinal.node.protocol import lockstep
from vicinal.node.protocol._rules.stopping import list_returning_peers
from vicinal.node.protocol._rules.wire_format import wire_format_of
from vicinal.node.protocol._stepping.lockstep_wire import LockstepWire
from vicinal.node.protocol.block import step_protocols_in_turn

if TYPE_CHECKING:
    from vicinal.interface.game import Game
    from vicinal.node.protocol import AgentConfig, Protocol


def simulate_game(game: Game, protocol: Callable[[AgentConfig], Protocol]) -> Mapping[str, Any]:
    """Simulate a game round by round without a network, and return each agent's result."""
    configs = game.parts(REPLAY_CHECK)
    return run_in_lockstep(configs, protocol, has_one_thread=next(iter(configs.values()))._exact)


def run_in_lockstep(
    configs: Mapping[str, AgentConfig],
    protocol: Callable[[AgentConfig], Protocol],
    *,
    has_one_thread: bool,
    each_round: Callable[[], None] = lambda: None,
) -> Mapping[str, Any]:
    """Step each agent's protocol until all have returned, and return their results."""
    first = next(iter(configs.values()))
    neighbours = {agent: config.in_neighbours for agent, config in configs.items()}
    protocols = {agent: protocol(config) for agent, config in configs.items()}
    wire = LockstepWire(configs) if first._is_user_protocol else None
    block = step_protocols_in_turn(
        protocols,
        neighbours,
        validate=True,
        wire=wire_format_of(first),
        codec=wire,
        peers=list_returning_peers(configs),
    )
    with limit_to_one_thread(has_one_thread):
        return lockstep.run_block(block, lambda round_, messages: each_round()).results
