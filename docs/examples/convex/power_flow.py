"""Solve a congested DC optimal power flow, and compare its nodal prices with PYPOWER's.

Needs ``pip install pypower``. The grid is its 30-bus case with 25 % more load.
"""

import networkx as nx
import numpy as np
from pypower import api
from pypower.idx_brch import F_BUS, RATE_A, T_BUS
from pypower.idx_bus import LAM_P, PD
from pypower.idx_cost import COST
from pypower.idx_gen import GEN_BUS, PMAX, PMIN

import vicinal

case = api.case30()
case["bus"][:, PD] *= 1.25
grid = api.ext2int(case)
shift = -api.makePTDF(grid["baseMVA"], grid["bus"], grid["branch"], 0)  # the flow per MW drawn at a bus
shift[abs(shift) < 1e-12] = 0  # rounding noise would earn a share of a line's rent

# Agents communicate along the power lines.
graph = nx.Graph((f"bus{a:.0f}", f"bus{b:.0f}") for a, b in grid["branch"][:, [F_BUS, T_BUS]])
agents = {f"bus{k}": {"device": "load", "power": load} for k, load in enumerate(grid["bus"][:, PD])}
bus = {agent: k for k, agent in enumerate(agents)}
for k, (unit, cost) in enumerate(zip(grid["gen"], grid["gencost"], strict=True)):
    name = f"gen{k}"
    agents[name] = {
        "device": "generator",
        "low": unit[PMIN],
        "high": unit[PMAX],
        "quadratic": cost[COST],
        "linear": cost[COST + 1],
    }
    bus[name] = int(unit[GEN_BUS])
    graph.add_edge(name, f"bus{bus[name]}")
lines = {
    f"line{k}": {"lower": -rating, "upper": rating, "coefficients": {i: shift[k, bus[i]] for i in agents}}
    for k, rating in enumerate(grid["branch"][:, RATE_A])
}
environment = {"kind": "convex", "limits": {"balance": {"equal": 0}, **lines}}
result = vicinal.run(
    graph,
    "clearing",
    utilities=agents,
    environment=environment,
    overrides={"stopping.tolerance": 1e-8},
    lockstep=True,
)
assert result.passed, result.verdict

prices = result.limit_prices["balance"][0] + np.ravel([result.limit_prices[name] for name in lines]) @ shift
reference = api.rundcopf(case, api.ppoption(VERBOSE=0, OUT_ALL=0))
print(f"cost {result.cost:.6f}; PYPOWER {reference['f']:.6f}")
print(f"nodal prices from {prices.min():.4f} to {prices.max():.4f}")
print(f"largest difference from PYPOWER: {abs(prices - reference['bus'][:, LAM_P]).max():.1e}")
