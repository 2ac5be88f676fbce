"""Which protocol an agent plays if it may have a strategy: the protocol of a run with deviators in it."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.interface import registry
from vicinal.interface._members_share import start_protocol
from vicinal.interface.strategies import build
from vicinal.node.protocol.imports import resolve

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.interface.strategies import Strategy
    from vicinal.node.protocol import AgentConfig, Protocol

# Where a part says so: beside the private utility, for it is nobody else's business.
KEY = "strategy"


def with_strategy(part: AgentConfig, spec: Mapping[str, Any]) -> AgentConfig:
    """The same part, of an agent that plays a strategy.

    Args:
        spec: as ``vicinal.interface.strategies.build`` takes it; ``life`` names what liars play by this
            mechanism, as ``module:function`` of (part, resume, strategy), unless the mechanism is an old one.
    """
    return replace(part, utility={**part.private, KEY: dict(spec)})


def protocol_of(part: AgentConfig, resume: Any = None) -> Protocol:
    """As ``vicinal.interface.registry.protocol_of``; with the strategy that the part names, if it names one.

    Raises:
        ValueError: as ``vicinal.interface.strategies.build`` and ``deviating``.
    """
    if KEY not in part.private:
        return registry.protocol_of(part, resume)
    own = dict(part.private)
    spec = own.pop(KEY)
    return deviating(replace(part, utility=own), build(spec), resume, life=spec.get("life"))


def deviating(
    part: AgentConfig, strategy: Strategy, resume: Any = None, *, life: str | None = None
) -> Protocol:
    """The life of an agent that plays a strategy.

    Raises:
        ValueError: for a mechanism without strategies, and in free mode.
    """
    if part.free:
        raise ValueError("strategies are played in rounds; expected no free-running agents")
    factory = resolve(life or registry.lying(part.rules))
    return start_protocol(lambda own, state: factory(own, state, strategy), part, resume)
