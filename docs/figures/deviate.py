"""Draw deviate-corn.png and deviate-public.png, and print the deviation table of benchmarks/mechanisms.md.

python docs/figures/deviate.py
"""

import sys
from pathlib import Path

from vicinal._studies.deviate import figure
from vicinal._studies.deviate.experiment import DeviateOptions, DeviationReport, measure_deviation_gains
from vicinal._studies.deviate.trial import ExperimentSetup
from vicinal.topologies import load_scenario

HERE = Path(__file__).resolve().parent
CORN = (0.4, 0.5, 0.6, 0.7, 0.8, 0.9, 1.0, 1.1, 1.25, 1.5, 2.0)
PUBLIC = (0.2, 0.4, 0.6, 0.8, 1.0, 1.2, 1.4, 1.6, 1.8, 2.0)
SHIFTS = (-6.0, -3.0, -1.0, -0.5, -0.25, 0.0, 0.25, 0.5, 1.0, 3.0, 6.0)


def main() -> None:
    """Run the experiments, draw the figures and print the table."""
    corn = tried("network-corn-5", (), "a3", "exaggerate", CORN)
    figure.plot_deviation_gains(corn, HERE / "deviate-corn.png")
    public = tried("public-tree-31", (), "a07", "scale", PUBLIC)
    figure.plot_deviation_gains(public, HERE / "deviate-public.png")
    say("| problem | deviation | best size | honest payoff | others fixed | others learn | welfare lost |")
    say("|---|---|---|---|---|---|---|")
    show("`network-corn-5`", corn)
    show("`public-tree-31`", public)
    for agents in (15, 63):
        size = (f"topology.agents={agents}", "seed=1")
        private = tried(
            "summary-tree-31", (*size, f"environment.capacities=[{agents}.0]"), "a01", "shift", SHIFTS
        )
        show(f"a private good, {agents} agents", private)
        public = tried("public-tree-31", (*size, 'mechanism={name="summary"}'), "a01", "shift", SHIFTS)
        show(f"a public good, {agents} agents", public)


def tried(
    source: str, overrides: tuple[str, ...], agent: str, strategy: str, sizes: tuple[float, ...]
) -> DeviationReport:
    """Run a deviation experiment for one agent and strategy."""
    wish = DeviateOptions((agent,), strategy, sizes)
    return measure_deviation_gains(ExperimentSetup.of(load_scenario(source, overrides)), wish)


def show(problem: str, report: DeviationReport) -> None:
    """Print the table row for the size that gains most once the others have adapted."""
    (agent,) = report.agents
    best = max(report.points, key=lambda point: point.gains[agent])
    lost = 1 - best.learning.welfare / report.honest.welfare
    say(
        f"| {problem} | {agent}, `{report.strategy}` | {best.size:g} | {report.honest.payoffs[agent]:.3g} | "
        f"{best.held[agent]:+.3g} | {best.gains[agent]:+.3g} | {100 * lost:.2g} % |"
    )


def say(text: str) -> None:
    """Print a line."""
    sys.stdout.write(text + "\n")


if __name__ == "__main__":
    main()
