"""Select each agent's protocol in a run in which some agents deviate."""

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface import registry
from vicinal.interface.strategies import build
from vicinal.node._user_code.imports import import_object

if TYPE_CHECKING:
    from vicinal.interface.strategies import Strategy
    from vicinal.node.protocol import AgentConfig, Protocol

# The strategy is stored under this key of the private input, so that other agents do not see it.
STRATEGY_KEY = "strategy"


def with_strategy(config: AgentConfig, spec: Mapping[str, object]) -> AgentConfig:
    """Return a copy of an agent's configuration with a strategy added.

    Args:
        spec: the argument of ``build``. Its key ``life`` names the deviating protocol as ``module:function``,
            and is optional for the mechanisms that the registry lists.
    """
    return replace(config, private={**config.private, STRATEGY_KEY: dict(spec)})


def protocol_of(config: AgentConfig, resume: object = None) -> Protocol:
    """Start an agent's protocol, with the strategy in its configuration if there is one.

    Raises:
        ValueError: as ``vicinal.interface.strategies.build`` and ``start_deviating_protocol``.
    """
    if STRATEGY_KEY not in config.private:
        return registry.protocol_of(config, resume)
    private_input = dict(config.private)
    description = private_input.pop(STRATEGY_KEY)
    return start_deviating_protocol(
        replace(config, private=private_input), build(description), resume, life=description.get("life")
    )


def start_deviating_protocol(
    config: AgentConfig, strategy: Strategy, resume: object, *, life: str | None
) -> Protocol:
    """Start the protocol of a deviating agent.

    Raises:
        ValueError: for a mechanism without strategies, and in asynchronous mode.
    """
    if config.free:
        raise ValueError("strategies run only in rounds, not in asynchronous mode")
    factory = import_object(life or registry.deviating_protocol_path(config.rules))
    return registry.start_protocol(lambda current, state: factory(current, state, strategy), config, resume)
