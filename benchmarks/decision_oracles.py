"""Compare ``vicinal decide`` with pref_voting and SciPy on seeded random problems, and count the outcomes.

python -m benchmarks.decision_oracles [--problems 40] [--seed 0]   # needs `pip install pref_voting`
python -m benchmarks.decision_oracles --tallies 60 --rule steady   # inverted tallies of a bidding rule
"""

import argparse
import tempfile
from collections import Counter
from pathlib import Path

import numpy as np
from scipy.optimize import linear_sum_assignment

import vicinal
from vicinal._cli import decide_command

KINDS = (
    "one-choice lottery",
    "ranked lottery",
    "plurality",
    "approval",
    "borda",
    "assign",
    "places",
    "match",
)


def write_table(path: Path, rows: str, columns: list[str], cells: list) -> str:
    """Write a table whose agents are named ``rows`` followed by a number, and return its path."""
    lines = [["Name", *columns], *([f"{rows}{k}", *map(str, row)] for k, row in enumerate(cells))]
    path.write_text("\n".join(map(",".join, lines)), "utf-8")
    return str(path)


def decide(*words: str) -> vicinal.Result:
    """Run ``vicinal decide`` with these arguments."""
    parser = argparse.ArgumentParser()
    decide_command.add_arguments(parser)
    with tempfile.TemporaryDirectory() as folder:
        loaded = decide_command.build_scenario(parser.parse_args(words))
        return vicinal.run(loaded, lockstep=True, plot=False, out=Path(folder) / "run")


def draw_ballots(rng: np.random.Generator) -> np.ndarray:
    """Return the single choices of 6 to 60 voters among 3 to 5 alternatives, each with at least one vote."""
    count = rng.integers(3, 6)
    shares = rng.dirichlet(np.full(count, rng.choice([2, 20])))
    return np.r_[np.arange(count), rng.choice(count, rng.integers(3, 56), p=shares)]


def one_choice_lottery(file: Path, ballots: np.ndarray, *options: str) -> tuple[vicinal.Result, bool]:
    """Run a vote, and return its result and whether more votes never gave a lower chance."""
    result = decide("vote", write_table(file, "v", ["Day"], [[f"day{k}"] for k in ballots]), *options)
    votes, chances = np.bincount(ballots), np.array(result.allocation["v0"])
    return result, not ((votes[:, None] > votes) & (chances[:, None] < chances - 1e-8)).any()


def try_vote(kind: str, rng: np.random.Generator, folder: Path) -> tuple[bool, bool]:
    """Return whether a random vote passed its checks, and whether its outcome is right."""
    from pref_voting.grade_methods import approval
    from pref_voting.grade_profiles import GradeProfile
    from pref_voting.profiles import Profile
    from pref_voting.scoring_methods import borda, plurality

    file, voters, count = folder / "vote.csv", rng.integers(3, 20), rng.integers(3, 7)
    if kind == "one-choice lottery":
        ballots = draw_ballots(rng)
        runs = [one_choice_lottery(file, ballots, f"--set=mechanism.rounds={n}") for n in (500, 2000)]
        return all(result.passed for result, _ in runs), all(right for _, right in runs)
    names, orders = [f"film{k}" for k in range(count)], [rng.permutation(count) for _ in range(voters)]
    ranks, profile = (np.argsort(orders) + 1).tolist(), Profile([order.tolist() for order in orders])
    if kind == "ranked lottery":
        table = write_table(file, "v", [*names, "last"], [[*row, count + 1] for row in ranks])
        result = decide("vote", table, "--cells=ranks")
        beaten = [b for b in range(count) if any(profile.support(a, b) == voters for a in range(count))]
        chances = result.allocation["v0"]
        return result.passed, [k for k, x in enumerate(chances) if x == 0] == [*beaten, count]
    if kind == "approval":
        marks = rng.integers(0, 2, (voters, count)).tolist()
        winners = approval(GradeProfile([dict(enumerate(row)) for row in marks], [0, 1]))
        words = [write_table(file, "v", names, marks), "--cells=scores"]
    else:
        winners = (borda if kind == "borda" else plurality)(profile)
        words = [write_table(file, "v", names, ranks), "--cells=ranks"]
        words += ["--ranks=1"] if kind == "plurality" else []
    result = decide("vote", *words, "--rule=total")
    return result.passed, result.drawn["v0"] in winners and result.tie == (len(winners) > 1)


def try_assignment(kind: str, rng: np.random.Generator, folder: Path) -> tuple[bool, bool]:
    """Return whether a random assignment or matching passed its checks, and whether its outcome is right.

    The kind ``places`` draws from the lottery, which only has to place as many agents as possible.
    """
    agents, count = rng.integers(3, 8, 2) if kind == "places" else rng.integers(3, 13, 2)
    scores, banned = rng.integers(1, 100, (agents, count)) / 10, rng.random((agents, count)) < 0.3
    names, places = [f"b{k}" for k in range(count)], 1 if kind == "match" else rng.integers(1, 3)
    words = [write_table(folder / "a.csv", "a", names, scores.tolist())]
    if kind == "match":
        theirs = rng.integers(1, 100, (count, agents)) / 10
        words.append(write_table(folder / "b.csv", "b", [f"a{k}" for k in range(agents)], theirs.tolist()))
    words += [word for i, k in np.argwhere(banned) for word in ("--forbid", f"a{i}", f"b{k}")]
    words += [] if kind == "match" else [f"--capacity={places}"]
    words += [] if kind == "places" else ["--rule=total"]
    result = decide("match" if kind == "match" else "assign", *words, "--cells=scores")

    def gain_over_nothing(table: np.ndarray) -> np.ndarray:
        step = np.ptp(table, axis=1, keepdims=True) / (table.shape[1] - 1)
        return table - table.min(axis=1, keepdims=True) + step

    gains = gain_over_nothing(scores) + (gain_over_nothing(theirs).T if kind == "match" else 0)
    # The bonus for each placed agent makes their number count before any score.
    worth = np.repeat(np.where(banned, 0, 1000 + (0 if kind == "places" else gains)), places, axis=1)
    best = worth[linear_sum_assignment(worth, maximize=True)].sum()
    got = {i: result.drawn_names[f"a{i}"] for i in range(agents)}
    pairs = [(i, names.index(name)) for i, name in got.items() if name in names]
    fits = max(Counter(k for _, k in pairs).values()) <= places and not any(banned[pair] for pair in pairs)
    return result.passed, fits and abs(sum(worth[i, k * places] for i, k in pairs) - best) < 1e-6


def main() -> None:
    """Print the number of problems of each kind with each outcome."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--problems", type=int, default=40)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--tallies", type=int, help="run this many one-choice votes instead")
    parser.add_argument("--rule", default="steady", help="the bidding rule for --tallies")
    chosen, counts = parser.parse_args(), Counter()
    with tempfile.TemporaryDirectory() as folder:
        for k in range(chosen.tallies or chosen.problems):
            rng, kind = np.random.default_rng([chosen.seed, k]), KINDS[k % len(KINDS)]
            try:
                if chosen.tallies:
                    kind, options = (
                        chosen.rule,
                        (f"--set=mechanism.rule={chosen.rule}", "--set=mechanism.rounds=500"),
                    )
                    result, right = one_choice_lottery(Path(folder) / "vote.csv", draw_ballots(rng), *options)
                    passed = result.passed
                else:
                    attempt = try_assignment if kind in ("assign", "places", "match") else try_vote
                    passed, right = attempt(kind, rng, Path(folder))
            except vicinal.UserError as error:
                print(f"problem {k} was refused: {error}")
                passed = right = False
            counts[kind, "refused or failed" if not passed else "right" if right else "wrong but passed"] += 1
    for (kind, outcome), count in sorted(counts.items()):
        print(f"{kind:20}{outcome:20}{count}")


if __name__ == "__main__":
    main()
