"""Divide capacities among the components of a split network. With ``recovery.capacity = "members"``, a
connected component with n of the N agents uses n/N of every capacity.

The agents count their component, scale the capacity in the rules, and then run the mechanism unchanged.
Components are disjoint, so their shares add up to at most the whole.

Counting takes 2D + 2 rounds in each epoch, for the diameter D.
"""

from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.interface._agents.message_copies import copy_say
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol._contract import start_protocol

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, Protocol

# If the agents' public settings contain this key, each component of a partitioned network uses only its share
# of the capacity. The value is a dict in which "key" is the name of the capacity setting and "agents" is the
# total number of agents.
MEMBERS_SHARE = "members_share"


def scale_rules_to_component(rules: Mapping[str, Any], members: int) -> dict[str, Any]:
    """Reduce the capacity in the public settings (``rules``) to the share of a network component with
    ``members`` agents.

    Settings that do not ask for this, or are already reduced, are returned unchanged.

    Raises:
        ValueError: if there are more members than the scenario has agents.
    """
    scaled = dict(rules)
    if (share := scaled.pop(MEMBERS_SHARE, None)) is not None:
        if members > share["agents"]:
            raise ValueError(f"counted {members} agents; the capacity is divided among {share['agents']}")
        capacity, fraction = rules[share["key"]], members / share["agents"]
        several = isinstance(capacity, list | tuple)
        scaled[share["key"]] = [c * fraction for c in capacity] if several else capacity * fraction
    return scaled


def start_with_capacity_share(
    factory: Callable[[AgentConfig, Any], Protocol], config: AgentConfig, resume: Any
) -> Protocol:
    """Start an agent's protocol with the capacity that it may allocate.

    By default this is the full capacity. With ``recovery.capacity = "members"``, it is the share of the
    agent's connected component.
    """
    if MEMBERS_SHARE in config.rules:
        return _run_on_share(factory, config, resume)
    protocol: Protocol = start_protocol(factory, config, resume)
    return protocol


def _run_on_share(
    factory: Callable[[AgentConfig, Any], Protocol], config: AgentConfig, resume: Any
) -> Protocol:
    if resume is None:
        routes = yield from survey(config.agent)
        resume = len(routes.agents), None
    members, state = resume
    with closing(
        factory(replace(config, rules=scale_rules_to_component(config.rules, members)), state)
    ) as inner:
        try:
            say = next(inner)
            while True:
                heard = yield say if say.snapshot is None else copy_say(say, snapshot=(members, say.snapshot))
                say = inner.send(heard)
        except StopIteration as stop:
            return stop.value
