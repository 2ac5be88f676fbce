"""Draw deviate-corn.png and deviate-public.png, and print the deviation tables of benchmarks/mechanisms.md.

    python docs/figures/deviate.py

This takes a few minutes.
"""

from __future__ import annotations

import sys
from pathlib import Path

import numpy as np

from vicinal.runner._deviate import figure
from vicinal.runner._deviate.experiment import DeviateOptions, DeviationReport, measure_deviation_gains
from vicinal.runner._deviate.trial import ExperimentSetup
from vicinal.topologies import load_scenario

HERE = Path(__file__).resolve().parent
CORN = (0.4, 0.5, 0.6, 0.7, 0.8, 0.9, 1.0, 1.1, 1.25, 1.5, 2.0)
PUBLIC = (0.2, 0.4, 0.6, 0.8, 1.0, 1.2, 1.4, 1.6, 1.8, 2.0)
# Free-riding experiments: (scenario, overrides, deviating agent, description).
RIDES = (
    ("star-9", (), "a00", "the hub forwards proxies 10 % too low"),
    ("star-9", (), "a02", "a leaf forwards proxies 10 % too low"),
    ("summary-tree-31", (), "a01", "sums and echoes 10 % too small"),
    ("public-tree-31", (), "a07", "claims 90 % of its utility"),
    ("network-corn-5", (), "a3", "quotes 90 % of the price"),
)


def main() -> None:
    """Run the experiments, draw the figures and print the tables."""
    corn = tried("network-corn-5", (), "a3", "exaggerate", CORN)
    figure.plot_deviation_gains(corn, HERE / "deviate-corn.png")
    public = tried("public-tree-31", (), "a07", "scale", PUBLIC)
    figure.plot_deviation_gains(public, HERE / "deviate-public.png")
    for report in (corn, public, tried("star-9", (), "a02", "shift", None)):
        show(report)
    say("\nweak balance:")
    show(tried("network-corn-5", ('mechanism.balance="weak"',), "a3", "exaggerate", CORN))
    say("\nfree-ride 0.1")
    for source, overrides, agent, words in RIDES:
        report = tried(source, overrides, agent, "free-ride", (0.0, 0.1))
        point = report.points[1]
        say(
            f"{source} {agent} ({words}): fixed {point.held[agent]:+.3g}, "
            f"learning {report.total_gain(point.gains):+.3g}, "
            f"others {report.total_gain(point.gains, deviators=False):+.3g}; {point.learning.how}"
        )
    say("\nthe most that a committed shift gains, agent a01 of a binary tree, seed 1, c = N")
    for mechanism, source in (("private", "summary-tree-31"), ("public", "public-tree-31")):
        for agents in (7, 15, 31, 63):
            say(f"{mechanism} N = {agents}: {most(source, mechanism, agents)}")


def tried(
    source: str, overrides: tuple[str, ...], agent: str, strategy: str, sizes: tuple[float, ...] | None
) -> DeviationReport:
    """Run a deviation experiment for one agent and strategy."""
    from vicinal.interface.strategies import strategy_class

    wish = DeviateOptions((agent,), strategy, sizes if sizes is not None else strategy_class(strategy).sizes)
    return measure_deviation_gains(ExperimentSetup.of(load_scenario(source, overrides)), wish)


def most(source: str, mechanism: str, agents: int) -> str:
    """Describe agent a01's most profitable deviation under the strategy ``shift``. With this strategy, the
    agent adds a constant to its marginal utility. The other agents adapt to the deviation.
    """
    overrides = [f"topology.agents={agents}", "seed=1"]
    if mechanism == "private":
        overrides.append(f"environment.capacities=[{float(agents)}]")
    else:
        overrides.append('mechanism={name="summary"}')
    sizes = tuple(sorted({*np.linspace(-6.0, 6.0, 25).tolist(), *np.linspace(-0.4, 0.4, 17).tolist()}))
    report = tried(source, tuple(overrides), "a01", "shift", sizes)
    best = max(report.points, key=lambda p: p.gains["a01"])
    return (
        f"size {best.size:+.3g} gains {best.gains['a01']:.3g} of {report.honest.payoffs['a01']:.4g} (fixed: "
        f"{best.held['a01']:+.3g}), welfare lost {report.honest.welfare - (best.learning.welfare or 0.0):.2g}"
    )


def show(report: DeviationReport) -> None:
    """Print a report as a Markdown table."""
    naive = " no mechanism |" if report.naive else ""
    say(f"\n{report.scenario}, {report.strategy}; honest {report.honest.payoffs[report.agents[0]]:.6g}")
    say(f"| size | others fixed | others learn |{naive} all others | welfare |")
    for p in report.points:
        (i,) = report.agents
        middle = f" {p.naive[i]:+.3g} |" if report.naive else ""
        others = report.total_gain(p.gains, deviators=False)
        held, learning = f"{p.held[i]:+.3g}", f"{p.gains[i]:+.3g}"
        say(f"| {p.size:g} | {held} | {learning} |{middle} {others:+.3g} | {p.learning.welfare:.6g} |")


def say(text: str) -> None:
    """Print a line."""
    sys.stdout.write(text + "\n")


if __name__ == "__main__":
    main()
