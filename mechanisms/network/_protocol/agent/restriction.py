"""Restrict an agent's private input to a subset of the agents.

The result equals the input from a scenario that has the same links and floor but only these agents. Links
keep their capacity, and a group with one remaining member is dissolved. A link with one remaining user is
dropped if that user's other links already keep it below the capacity. The contract validates the result.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, TypeVar

from vicinal.mechanisms.network._protocol.agent.quote_flood import numbers_per_link
from vicinal.mechanisms.network._protocol.schema import (
    ConstraintParameters,
    GroupParameters,
    LinkParameters,
    NetworkInput,
    NetworkRules,
    RelayedLink,
)

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

_Value = TypeVar("_Value")
_Routed = TypeVar("_Routed", LinkParameters, ConstraintParameters, GroupParameters)
_Constraint = TypeVar("_Constraint", LinkParameters, ConstraintParameters)


def restrict_private_input(
    agent: str, rules: NetworkRules, own: NetworkInput, present: Collection[str]
) -> NetworkInput:
    """Return the agent's private input, restricted to the agents in ``present``.

    Args:
        agent: the agent's id, which must be in ``present``.
        rules: the public rules.
        own: its original private input, in the format described in ``local_problem.build_contract``.
        present: the ids of all participants.
    """
    there = frozenset(present)
    kept = own.copy()
    if "rows" in own:
        restricted = {name: _restrict_constraint(facts, there) for name, facts in own["rows"].items()}
        rows = {name: row for name, row in restricted.items() if agent in row["floors"]}
        group = own["group"]
        if group is not None:
            group = _restrict_routes(group, there)
            group["members"] = _present_ids(group["members"], there)
        kept["group"] = group if group is not None and len(group["members"]) > 1 else None
        grouped = kept["group"] is not None
        kept["rows"] = (
            rows if grouped else _drop_redundant_links(agent, rules, rows, own["ceiling"], own["rows"])
        )
        channels: Collection[str] = {*kept["rows"], *([kept["group"]["name"]] if kept["group"] else [])}
    else:
        links = {name: _restrict_link(facts, there) for name, facts in own["links"].items()}
        kept["links"] = _drop_redundant_links(agent, rules, links, None, own["links"])
        channels = kept["links"]
    kept["relays"] = {
        name: _present_ids(relays, there) for name, relays in own["relays"].items() if name in channels
    }
    forwards = {name: _restrict_relayed_link(facts, there) for name, facts in own["forwards"].items()}
    if "rows" in own:
        # This agent may have taken part in a constraint only because it shared a public good with one of the
        # constraint's users. If that user has left, this agent no longer takes part. It must still forward
        # the constraint's messages if it is listed as a relay.
        for name, row in restricted.items():
            if name not in rows and agent in own["relays"][name]:
                forwards[name] = {
                    "members": sorted(row["floors"]),
                    "relays": _present_ids(own["relays"][name], there),
                    "width": numbers_per_link(rules["mechanism"], rules["dynamics"]["rule"]),
                    "users": list(row["coefficients"]),
                    "groups": row["groups"],
                }
    kept["forwards"] = {name: facts for name, facts in forwards.items() if facts["members"]}
    return kept


def _present_ids(ids: Collection[str], there: Collection[str]) -> list[str]:
    return [i for i in ids if i in there]


def _present_entries(values: Mapping[str, _Value], there: Collection[str]) -> dict[str, _Value]:
    return {i: value for i, value in values.items() if i in there}


def _restrict_routes(facts: _Routed, there: Collection[str]) -> _Routed:
    return (
        {**facts, "routes": _present_entries(facts["routes"], there)} if "routes" in facts else facts.copy()
    )


def _restrict_link(facts: LinkParameters, there: Collection[str]) -> LinkParameters:
    kept: LinkParameters = {
        **_restrict_routes(facts, there),
        "coefficients": _present_entries(facts["coefficients"], there),
    }
    if "groups" in facts:
        kept["groups"] = _present_entries(facts["groups"], there)
    return kept


def _restrict_constraint(facts: ConstraintParameters, there: Collection[str]) -> ConstraintParameters:
    coefficients = _present_entries(facts["coefficients"], there)
    groups, carriers = _constraint_participants(coefficients, facts["groups"], there)
    return {
        **_restrict_routes(facts, carriers),
        "coefficients": coefficients,
        "floors": _present_entries(facts["floors"], carriers),
        "groups": groups,
    }


def _restrict_relayed_link(facts: RelayedLink, there: Collection[str]) -> RelayedLink:
    """Remove absent agents from the description of a link whose messages this agent only forwards.

    The relay must derive the same member list as the members do, because the first member is the tree's root.
    """
    kept: RelayedLink = {
        **facts,
        "relays": _present_ids(facts["relays"], there),
        "members": _present_ids(facts["members"], there),
    }
    if "users" in facts:
        kept["users"] = _present_ids(facts["users"], there)
        kept["groups"], carriers = _constraint_participants(kept["users"], facts["groups"], there)
        kept["members"] = _present_ids(facts["members"], carriers)
    return kept


def _constraint_participants(
    users: Collection[str], groups: Mapping[str, Collection[str]], there: Collection[str]
) -> tuple[dict[str, list[str]], set[str]]:
    """Return the groups and agents that take part in a constraint when only the agents in ``there``
    remain. The constraint's users take part, and so does every agent that shares a public good with a
    user. A group is the set of agents that share one public good.
    """
    left = {name: _present_ids(members, there) for name, members in groups.items()}
    kept = {
        name: members
        for name, members in left.items()
        if len(members) > 1 and not set(users).isdisjoint(members)
    }
    return kept, {*users, *(i for members in kept.values() for i in members)}


def _drop_redundant_links(
    agent: str,
    rules: NetworkRules,
    links: Mapping[str, _Constraint],
    ceiling: float | None,
    before: Mapping[str, _Constraint],
) -> dict[str, _Constraint]:
    """Drop redundant links. A link is redundant if this agent is its only remaining user, and the agent's
    other constraints already keep the link from being overloaded.

    No link is dropped with Newton prices, where other agents know this agent's route, or in multicast, which
    counts groups. A link that already had a single user in ``before`` is also kept.
    """
    if rules["dynamics"]["rule"] == "newton" or rules["mechanism"] == "multicast":
        return dict(links)
    alone = {name for name, facts in links.items() if set(facts["coefficients"]) == {agent}}
    most = min(
        (
            facts["capacity"] / a
            for name, facts in links.items()
            if name not in alone and (a := facts["coefficients"].get(agent, 0.0)) > 0.0
        ),
        default=math.inf,
    )
    most = min(most, math.inf if ceiling is None else ceiling)
    return {
        name: facts
        for name, facts in links.items()
        if name not in alone
        or len(before[name]["coefficients"]) == 1
        or facts["coefficients"][agent] * most > facts["capacity"]
    }
