"""Small test problems with known answers, in which flows share two links."""

import math
from collections.abc import Callable, Mapping
from typing import Any

from vicinal.mechanisms.testing.round_numbers._sampler import AMOUNT_UNITS, CaseSampler, bisect_decreasing
from vicinal.mechanisms.testing.unit_invariance import Case


def _draw_capacities_and_routes(sampler: CaseSampler) -> tuple[dict[str, float], dict[str, list[str]]]:
    """Return the capacities and each agent's route."""
    capacity = {"l1": sampler.draw_integer(1, 10), "l2": sampler.draw_integer(1, 10)}
    routes = {"a1": ["l1", "l2"], "a2": ["l1"], "a3": ["l1"], "a4": ["l2"]}
    if sampler.shape == "ties":  # both links are full, so their prices are not unique
        capacity["l2"] = capacity["l1"]
        routes = {i: ["l1", "l2"] for i in routes}
    return capacity, {i: routes[i] for i in sampler.agents}


def _find_clearing_link_prices(excess: Callable[[Mapping[str, float], str], float]) -> dict[str, float]:
    """Return the market-clearing prices of both links, by nested bisection. ``excess(prices, link)`` is a
    link's excess demand, which is the negative gradient of the dual function.
    """

    def complete(first: float) -> dict[str, float]:
        return {
            "l1": first,
            "l2": bisect_decreasing(lambda second: excess({"l1": first, "l2": second}, "l2"), 0, 100),
        }

    return complete(bisect_decreasing(lambda first: excess(complete(first), "l1"), 0, 100))


def _demand_with_log_utilities(
    prices: Mapping[str, float],
    routes: Mapping[str, list[str]],
    weight: Mapping[str, float],
    *,
    shares_stream: bool,
) -> dict[str, float]:
    """Return the rate that each agent with the utility w log(1 + x) wants at these link prices."""
    paid = {i: sum(prices[link] for link in route) for i, route in routes.items()}
    rate = {i: weight[i] / paid[i] for i in routes}
    # Agents a1 and a2 share a multicast stream. Either a1 takes a lower rate and pays nothing on their common
    # link, or both get the same rate and share its cost.
    if shares_stream:
        rate["a1"] = weight["a1"] / prices["l2"] if routes["a1"] != routes["a2"] else math.inf
        if rate["a1"] > rate["a2"]:
            rate["a1"] = rate["a2"] = (weight["a1"] + weight["a2"]) / paid["a1"]
    return {i: max(x - 1, 0.0) for i, x in rate.items()}


def build_priced_links_case(sampler: CaseSampler) -> Case:
    """Build a problem in which agents with utilities w log(1 + x) share two links. In the variant ``corner``,
    the price is just high enough that agent a3 demands nothing. In ``zeros``, a1 and a2 get nothing.
    """
    capacity, routes = _draw_capacities_and_routes(sampler)
    weight = sampler.draw_integer_per_agent(1, 6)
    if sampler.shape == "corner":
        weight |= {"a1": 1.0, "a2": capacity["l1"] + 1, "a3": 1.0}
    elif sampler.shape == "zeros":
        weight |= {"a1": 1.0, "a2": 1.0, "a3": 30.0}
    groups = [[i] for i in routes]
    if sampler.mechanism == "multicast" and len(routes) > 2:
        groups[:2] = [["a1", "a2"]]

    def demand(prices: Mapping[str, float]) -> dict[str, float]:
        return _demand_with_log_utilities(prices, routes, weight, shares_stream=len(groups[0]) == 2)

    def excess(prices: Mapping[str, float], link: str) -> float:
        rate = demand(prices)
        on_link = {i: rate[i] if link in route else 0.0 for i, route in routes.items()}
        return sum(max(on_link[i] for i in group) for group in groups) - capacity[link]

    def scenario(amount: float, money: float) -> dict[str, Any]:
        users = {link: [i for i in routes if link in routes[i]] for link in capacity}
        links = {link: {"capacity": c * amount, "agents": users[link]} for link, c in capacity.items()}
        valuations = {i: {"family": "log", "w": w * money, "s": amount} for i, w in weight.items()}
        environment: dict[str, Any] = {
            "kind": "network",
            "links": links,
            "valuations": {"agents": valuations},
        }
        if sampler.mechanism == "multicast":
            environment["groups"] = {f"g{k}": group for k, group in enumerate(groups)}
        return sampler.build_scenario(environment, hub=True)

    return Case(sampler.name, scenario, demand(_find_clearing_link_prices(excess)))


def build_bandwidth_case(sampler: CaseSampler) -> Case:
    """Build a problem of sharing two links without money. In the variant ``corner``, link l2 is exactly full
    at price 0. In ``zeros``, it has spare capacity.
    """
    capacity, routes = _draw_capacities_and_routes(sampler)
    if sampler.shape in ("corner", "zeros"):
        routes["a4"] = ["l1", "l2"]
        capacity["l2"] = capacity["l1"] * (0.5 if sampler.shape == "corner" else 2.0)

    def demand(prices: Mapping[str, float]) -> dict[str, float]:
        return {i: 1 / sum(prices[link] for link in route) for i, route in routes.items()}

    def excess(prices: Mapping[str, float], link: str) -> float:
        return sum(x for i, x in demand(prices).items() if link in routes[i]) - capacity[link]

    def scenario(amount: float, money: float) -> dict[str, Any]:
        links = {link: c * amount for link, c in capacity.items()}
        return sampler.build_scenario({"kind": "bandwidth", "links": links, "needs": routes}, hub=True)

    if sampler.mechanism == "maxmin":
        share = min(c / sum(link in route for route in routes.values()) for link, c in capacity.items())
        return Case(sampler.name, scenario, dict.fromkeys(routes, share), AMOUNT_UNITS)
    return Case(sampler.name, scenario, demand(_find_clearing_link_prices(excess)), AMOUNT_UNITS)
