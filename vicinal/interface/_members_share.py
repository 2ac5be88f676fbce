"""``recovery.capacity = "members"``: a component with n of the N agents uses n/N of every capacity.

The agents count their component, scale the capacity in the rules, and then run the mechanism unchanged.
Components are disjoint, so their shares add up to at most the whole.
"""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.node.consensus.survey import survey

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from vicinal.node.protocol import AgentConfig, Protocol

# In the rules: {"key": the rule that holds the capacity, "agents": N}.
MEMBERS_SHARE = "members_share"


def component_rules(rules: Mapping[str, Any], members: int) -> dict[str, Any]:
    """Return the rules for a component of this size. Applying it to its own result changes nothing.

    Raises:
        ValueError: if there are more members than the scenario has agents.
    """
    scaled = dict(rules)
    if (share := scaled.pop(MEMBERS_SHARE, None)) is not None:
        if members > share["agents"]:
            raise ValueError(f"counted {members} agents; the capacity is divided among {share['agents']}")
        whole, fraction = rules[share["key"]], members / share["agents"]
        several = isinstance(whole, list | tuple)
        scaled[share["key"]] = [c * fraction for c in whole] if several else whole * fraction
    return scaled


def start_protocol(
    factory: Callable[[AgentConfig, Any], Protocol], part: AgentConfig, resume: Any
) -> Protocol:
    """Return the mechanism's protocol, limited to the members' share if the rules ask for that."""
    return _run_on_share(factory, part, resume) if MEMBERS_SHARE in part.rules else factory(part, resume)


def _run_on_share(
    factory: Callable[[AgentConfig, Any], Protocol], part: AgentConfig, resume: Any
) -> Protocol:
    if resume is None:
        routes = yield from survey(part.agent)
        resume = len(routes.agents), None
    members, state = resume
    with closing(factory(replace(part, contract=component_rules(part.rules, members)), state)) as inner:
        try:
            say = next(inner)
            while True:
                heard = yield say if say.snapshot is None else replace(say, snapshot=(members, say.snapshot))
                say = inner.send(heard)
        except StopIteration as stop:
            return stop.value
