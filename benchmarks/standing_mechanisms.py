"""Check the decisions of standing (continuously running) networks on many random problems. The test suite
covers only the first few of these problems.

Usage: python -m benchmarks.standing_mechanisms
"""

from tests.standing.adapters.test_accuracy import check_goods, check_links
from tests.standing.adapters.test_horizon import check_night


def main() -> None:
    """Print how many random problems of each kind were solved. Raise an error if a decision violates an
    error bound, a capacity or an energy requirement.
    """
    for name, check, seeds in (("goods", check_goods, 1000), ("links", check_links, 1000)):
        verdicts = [check(seed) for seed in range(seeds)]
        good = sum(not verdict.faults for verdict in verdicts)
        imbalance = max(abs(verdict.figures["payments"]) for verdict in verdicts)
        print(f"{name}: {good} of {seeds} confirmed; payments sum to at most {imbalance:.1e}", flush=True)
    nights = [check_night(seed) for seed in range(300)]
    began, stayed = sum(night[0] for night in nights), sum(map(all, nights))
    print(f"cars: {began} of {len(nights)} nights began feasible, and {stayed} stayed so")


if __name__ == "__main__":
    main()
