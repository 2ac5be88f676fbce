"""Test that removing departed agents from an agent's private input gives the same input as a scenario written
without them.
"""

import random

import pytest

from vicinal.mechanisms.network._protocol.agent.local_problem import build_contract
from vicinal.mechanisms.network._protocol.agent.restriction import restrict_private_input
from vicinal.mechanisms.network._scenario import link_network
from vicinal.mechanisms.network._scenario.sections import LinkEnvironmentSection, LinkMechanismSection
from vicinal.topologies import load_scenario

FLOOR = 1e-3


def sample_network(mechanism, rng):
    """Sample a network, and return its links, groups and agents, and the subset of agents that stay."""
    agents = [f"a{k:02d}" for k in range(rng.randint(5, 9))]
    links = {}
    for k in range(rng.randint(2, 5)):
        members = rng.sample(agents, rng.randint(2, len(agents)))
        links[f"l{k}"] = {
            "capacity": 4.0,
            "coefficients": {i: round(rng.uniform(0.5, 1.5), 3) for i in sorted(members)},
            "relays": sorted(i for i in agents if i not in members and rng.random() < 0.3),
        }
    groups = {}
    if mechanism != "unicast":
        shuffled = rng.sample(agents, len(agents))
        groups = {"one": tuple(sorted(shuffled[:3])), "two": tuple(sorted(shuffled[3:]))}
    used = {i for link in links.values() for i in link["coefficients"]}
    used |= {i for members in groups.values() for i in members} if mechanism == "linear" else set()
    for link in links.values():
        link["relays"] = [i for i in link["relays"] if i in used]
    there = {i for i in used if rng.random() < 0.7}
    return links, groups, sorted(used), there


def told(mechanism, prices, links, groups, agents):
    network = link_network.LinkNetwork(links, groups, tuple(agents))
    environment = LinkEnvironmentSection(kind="network", floor=FLOOR)
    chosen = LinkMechanismSection(name=mechanism, prices=prices)
    return link_network.private_inputs_from_network(
        network, environment, chosen, {i: {"family": "log", "w": 3.0} for i in agents}
    )


@pytest.mark.parametrize("prices", ["fast", "newton"])
@pytest.mark.parametrize("mechanism", ["unicast", "multicast", "linear"])
def test_restriction_equals_the_scenario_without_the_removed_agents(mechanism, prices):
    compared = changed = 0
    for seed in range(60):
        links, groups, agents, there = sample_network(mechanism, random.Random(seed))
        left = {
            name: {
                "capacity": link["capacity"],
                "coefficients": {i: a for i, a in link["coefficients"].items() if i in there},
                "relays": [i for i in link["relays"] if i in there],
            }
            for name, link in links.items()
        }
        left = {name: link for name, link in left.items() if link["coefficients"]}
        if any(len(link["coefficients"]) == 1 for link in left.values()):
            continue  # links with a single user are covered by the next test
        kept = {k: tuple(i for i in members if i in there) for k, members in groups.items()}
        kept = {k: members for k, members in kept.items() if len(members) > (mechanism == "linear")}
        expected = told(mechanism, prices, left, kept, sorted(there))
        rules = {"mechanism": mechanism, "dynamics": {"rule": prices}}
        everybody = told(mechanism, prices, links, groups, agents)
        for i in sorted(there):
            assert restrict_private_input(i, rules, everybody[i], agents) == everybody[i]
            assert restrict_private_input(i, rules, everybody[i], there) == expected[i], (seed, i)
            compared, changed = compared + 1, changed + (expected[i] != everybody[i])
    assert compared > 50
    assert changed > 20


UNICAST = {"mechanism": "unicast", "balance": "strong", "eta": 0.02, "zeta": 1.0}


def flow(narrow):
    return {
        "valuation": {"family": "log", "w": 3.0, "s": 1.0},
        "links": {
            "narrow": {"capacity": narrow, "coefficients": {"a": 1.0, "b": 1.0}},
            "wide": {"capacity": 2.0, "coefficients": {"a": 2.0, "c": 1.0}},
        },
        "relays": {"narrow": [], "wide": []},
        "forwards": {},
    }


@pytest.mark.parametrize(
    ("rule", "narrow", "kept"),
    [
        # Link "narrow" is redundant, because link "wide" already limits agent a to 2.0 / 2 = 1.0.
        ("fast", 1.0, ["wide"]),
        ("fast", 0.999, ["narrow", "wide"]),
        # With Newton's method, other agents know agent a's route, so "narrow" cannot be dropped from it.
        ("newton", 1.0, ["narrow", "wide"]),
    ],
)
def test_single_user_link_is_dropped_if_it_cannot_bind_and_refused_otherwise(rule, narrow, kept):
    rules = {**UNICAST, "dynamics": {"rule": rule}}
    left = restrict_private_input("a", rules, flow(narrow), {"a", "c"})
    assert list(left["links"]) == list(left["relays"]) == kept
    if len(kept) == 1:
        assert build_contract("a", rules, left).channels == ("wide",)
    else:
        with pytest.raises(ValueError, match="link narrow: used by a alone"):
            build_contract("a", rules, left)


def test_single_member_groups_and_rows_without_coefficients_are_dropped():
    scenario = load_scenario("network-microgrid-7")
    private = scenario.private["bakery"]
    left = restrict_private_input(
        "bakery", scenario.rules, private, set(scenario.agents) - {"house-1", "house-2"}
    )
    # Once house-1 has left, the constraint "branch" no longer applies to the agent "bakery". It applied only
    # because the two agents shared a battery.
    assert private["group"]["name"] == "battery"
    assert left["group"] is None
    assert sorted(private["rows"]) == ["branch", "transformer"]
    assert list(left["rows"]) == ["transformer"]
    assert left["rows"]["transformer"]["groups"] == {}
