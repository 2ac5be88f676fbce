"""Restrict an agent's private input to a subset of the agents.

The result equals the input from a scenario that has the same links and floor but only these agents. Links
keep their capacity, and a group with one remaining member is dissolved. A link with one remaining user is
dropped if that user's other links already keep it below the capacity. The contract validates the result.
"""

import math
from collections.abc import Collection, Mapping

from vicinal.mechanisms.network._protocol.agent.quote_flood import numbers_per_link
from vicinal.mechanisms.network._protocol.schema import (
    ConstraintParameters,
    GroupParameters,
    LinkParameters,
    NetworkInput,
    NetworkRules,
    RelayedLink,
)


def restrict_private_input(
    agent: str, rules: NetworkRules, private: NetworkInput, present: Collection[str]
) -> NetworkInput:
    """Return the agent's private input, restricted to the agents in ``present``.

    Args:
        agent: the agent's id, which must be in ``present``.
        rules: the public rules.
        private: its original private input, in the format described in ``local_problem.build_contract``.
        present: the ids of all participants.
    """
    present_ids = frozenset(present)
    kept = private.copy()
    if "rows" in private:
        restricted = {
            name: _restrict_constraint(parameters, present_ids)
            for name, parameters in private["rows"].items()
        }
        rows = {name: row for name, row in restricted.items() if agent in row["floors"]}
        group = private["group"]
        if group is not None:
            group = _restrict_routes(group, present_ids)
            group["members"] = _present_ids(group["members"], present_ids)
        kept["group"] = group if group is not None and len(group["members"]) > 1 else None
        grouped = kept["group"] is not None
        kept["rows"] = (
            rows
            if grouped
            else _drop_redundant_links(agent, rules, rows, private["ceiling"], private["rows"])
        )
        channels: Collection[str] = {*kept["rows"], *([kept["group"]["name"]] if kept["group"] else [])}
    else:
        links = {
            name: _restrict_link(parameters, present_ids) for name, parameters in private["links"].items()
        }
        kept["links"] = _drop_redundant_links(agent, rules, links, None, private["links"])
        channels = kept["links"]
    kept["relays"] = {
        name: _present_ids(relays, present_ids)
        for name, relays in private["relays"].items()
        if name in channels
    }
    forwards = {
        name: _restrict_relayed_link(parameters, present_ids)
        for name, parameters in private["forwards"].items()
    }
    if "rows" in private:
        # This agent may have taken part in a constraint only because it shared a public good with one of the
        # constraint's users. If that user has left, this agent no longer takes part. It must still forward
        # the constraint's messages if it is listed as a relay.
        for name, row in restricted.items():
            if name not in rows and agent in private["relays"][name]:
                forwards[name] = {
                    "members": sorted(row["floors"]),
                    "relays": _present_ids(private["relays"][name], present_ids),
                    "width": numbers_per_link(rules["mechanism"], rules["dynamics"]["rule"]),
                    "users": list(row["coefficients"]),
                    "groups": row["groups"],
                }
    kept["forwards"] = {name: parameters for name, parameters in forwards.items() if parameters["members"]}
    return kept


def _present_ids(ids: Collection[str], present: Collection[str]) -> list[str]:
    return [i for i in ids if i in present]


def _present_entries[Value](values: Mapping[str, Value], present: Collection[str]) -> dict[str, Value]:
    return {i: value for i, value in values.items() if i in present}


def _restrict_routes[Routed: (LinkParameters, ConstraintParameters, GroupParameters)](
    parameters: Routed, present: Collection[str]
) -> Routed:
    if "routes" in parameters:
        return {**parameters, "routes": _present_entries(parameters["routes"], present)}
    return parameters.copy()


def _restrict_link(parameters: LinkParameters, present: Collection[str]) -> LinkParameters:
    kept: LinkParameters = {
        **_restrict_routes(parameters, present),
        "coefficients": _present_entries(parameters["coefficients"], present),
    }
    if "groups" in parameters:
        kept["groups"] = _present_entries(parameters["groups"], present)
    return kept


def _restrict_constraint(parameters: ConstraintParameters, present: Collection[str]) -> ConstraintParameters:
    coefficients = _present_entries(parameters["coefficients"], present)
    groups, carriers = _constraint_participants(coefficients, parameters["groups"], present)
    return {
        **_restrict_routes(parameters, carriers),
        "coefficients": coefficients,
        "floors": _present_entries(parameters["floors"], carriers),
        "groups": groups,
    }


def _restrict_relayed_link(link: RelayedLink, present: Collection[str]) -> RelayedLink:
    """Remove absent agents from the description of a link whose messages this agent only forwards.

    The relay must derive the same member list as the members do, because the first member is the tree's root.
    """
    kept: RelayedLink = {
        **link,
        "relays": _present_ids(link["relays"], present),
        "members": _present_ids(link["members"], present),
    }
    if "users" in link:
        kept["users"] = _present_ids(link["users"], present)
        kept["groups"], carriers = _constraint_participants(kept["users"], link["groups"], present)
        kept["members"] = _present_ids(link["members"], carriers)
    return kept


def _constraint_participants(
    users: Collection[str], groups: Mapping[str, Collection[str]], present: Collection[str]
) -> tuple[dict[str, list[str]], set[str]]:
    """Return the groups and agents that take part in a constraint when only the agents in ``present``
    remain. The constraint's users take part, and so does every agent that shares a public good with a
    user. A group is the set of agents that share one public good.
    """
    remaining = {name: _present_ids(members, present) for name, members in groups.items()}
    kept = {
        name: members
        for name, members in remaining.items()
        if len(members) > 1 and not set(users).isdisjoint(members)
    }
    return kept, {*users, *(i for members in kept.values() for i in members)}


def _drop_redundant_links[Constraint: (LinkParameters, ConstraintParameters)](
    agent: str,
    rules: NetworkRules,
    links: Mapping[str, Constraint],
    ceiling: float | None,
    original_links: Mapping[str, Constraint],
) -> dict[str, Constraint]:
    """Drop redundant links. A link is redundant if this agent is its only remaining user, and the agent's
    other constraints already keep the link from being overloaded.

    No link is dropped with Newton prices, where other agents know this agent's route, or in multicast, which
    counts groups. A link that already had a single user in ``original_links`` is also kept.
    """
    if rules["dynamics"]["rule"] == "newton" or rules["mechanism"] == "multicast":
        return dict(links)
    single_user_links = {
        name for name, parameters in links.items() if set(parameters["coefficients"]) == {agent}
    }
    max_amount = min(
        (
            parameters["capacity"] / a
            for name, parameters in links.items()
            if name not in single_user_links and (a := parameters["coefficients"].get(agent, 0.0)) > 0.0
        ),
        default=math.inf,
    )
    max_amount = min(max_amount, math.inf if ceiling is None else ceiling)
    return {
        name: parameters
        for name, parameters in links.items()
        if name not in single_user_links
        or len(original_links[name]["coefficients"]) == 1
        or parameters["coefficients"][agent] * max_amount > parameters["capacity"]
    }
