"""Search for profitable false inputs in a bundled scenario of each mechanism.

``python -m benchmarks.false_inputs [TEXT]`` prints the table in docs/mechanisms/which.md, or only its rows
that contain TEXT. The equilibria take several minutes.
The figures are the same on every machine.
"""

import sys

from vicinal import find_equilibria, search_false_inputs
from vicinal.topologies import load_scenario

# Each row is a mechanism, a scenario, and the settings that VCG payments need there, or None without them.
CASES: list[tuple[str, str, list[str] | None]] = [
    ("private goods", "star-9", []),
    ("summary", "summary-tree-31", []),
    ("public goods", "public-er-31", []),
    ("unicast", "network-corn-5", []),
    ("multicast", "network-multicast-9", None),
    ("linear constraints", "network-wireless-8", None),
    ("convex agents", "convex-street-3", ["environment.price_cap=1.0"]),
    ("two-sided market", "two-sided-log-15", None),
    ("market on a network", "two-sided-network-15", None),
    ("fair sharing", "fair-unique-6", None),
    ("Clarke", "clarke-grid-100", None),
    ("contribution game", "contribution-ring-5", None),
    ("APEX vote", "apex-voting-31", None),
    ("APEX assignment", "apex-allocation-20", None),
    ("APEX matching", "apex-matching-9", None),
    ("APEX budgeting", "apex-budgeting-4", None),
]
# The mechanisms whose equilibria are measured, with the settings that make their scenario small enough.
EQUILIBRIUM_SETTINGS: dict[str, list[str]] = {
    "private goods": ["topology.agents=4", "environment.capacities=[4.0]"],
    "public goods": ["topology.agents=4", "topology.p=1.0"],
    "unicast": [],
}
VCG = "mechanism.payments=vcg"


def describe_gain(scenario: str, settings: list[str]) -> str:
    """Return the largest gain found, with its share of the honest payoff."""
    best = search_false_inputs(load_scenario(scenario, settings))[0]
    if not best.pays:
        return "none"
    percent = 100 * (best.relative_gain or 0.0)
    share = f" ({percent:{',.0f' if percent >= 10 else '.2g'}} %)" if percent else ""
    return f"{best.gain:.3g}{share}"


def describe_equilibrium(scenario: str, settings: list[str]) -> str:
    """Return the share of the optimal welfare that is left where play from the truth settles."""
    found = find_equilibria(load_scenario(scenario, settings))
    if not found:
        return found.plays[0].ending
    assert found[0].welfare_ratio is not None
    return f"{100 * found[0].welfare_ratio:.1f} %"


def main(text: str = "") -> None:
    """Print the table."""
    gains = 'largest gain found | with `payments = "vcg"`'
    print(f'| mechanism | scenario | {gains} | welfare if all lie | with `"vcg"` |')
    print("|---|---|---|---|---|---|")
    for mechanism, scenario, settings in CASES:
        if text not in f"{mechanism} {scenario}":
            continue
        cells = [describe_gain(scenario, []), "", "", ""]
        if settings is not None:
            cells[1] = describe_gain(scenario, [*settings, VCG])
        if (smaller := EQUILIBRIUM_SETTINGS.get(mechanism)) is not None:
            cells[2] = describe_equilibrium(scenario, smaller)
            cells[3] = describe_equilibrium(scenario, [*smaller, VCG])
        print(f"| {mechanism} | `{scenario}` | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
