"""Time ``vicinal decide`` as a whole command, on generated forms in which everybody names three choices.

``python -m benchmarks.decisions [JOB ...]`` prints CPU seconds without the picture, and their ratio to
starting Python and importing NumPy. The exit code is 1 if a decision fails its checks.
"""

import argparse
import os
import resource
import subprocess
import sys
import tempfile
from pathlib import Path

import numpy as np

# name -> (people, alternatives or items, arguments)
JOBS = {
    "vote": (200, 6, "vote"),
    "large-vote": (2000, 6, "vote"),
    "small-lottery": (40, 10, "assign"),
    "short-lottery": (100, 10, "assign --capacity 11 --set mechanism.rounds=200"),
    "lottery": (400, 10, "assign --capacity 44"),
    "small-total": (200, 50, "assign --rule total"),
    "total": (2000, 50, "assign --rule total"),
}


def write_form(path: Path, people: int, options: int) -> None:
    """Write a form in which the most popular option is three times as likely as the least popular."""
    rng, appeal = np.random.default_rng(7), np.linspace(3, 1, options)
    rows = ["Name,First choice,Second choice,Third choice"]
    for person in range(people):
        choices = rng.choice(options, 3, replace=False, p=appeal / appeal.sum())
        rows.append(f"P{person}," + ",".join(f"Option {k:02}" for k in choices))
    path.write_text("\n".join(rows) + "\n", "utf-8")


def time_python(*arguments: str) -> float:
    """Return the CPU seconds that Python takes with these arguments, on one thread."""
    threads = {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([sys.executable, *arguments], check=True, capture_output=True, env=os.environ | threads)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main() -> None:
    """Run the selected jobs, and print a table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=f"by default all of: {', '.join(JOBS)}")
    chosen = parser.parse_args().jobs or list(JOBS)
    if unknown := [name for name in chosen if name not in JOBS]:
        parser.error(f"no job {unknown[0]!r}; expected one of {', '.join(JOBS)}")
    print("| `vicinal decide` | people | options | CPU s | ratio |\n|---|--:|--:|--:|--:|")
    for people, options, arguments in map(JOBS.__getitem__, chosen):
        baseline = min(time_python("-c", "import numpy") for _ in range(3))
        with tempfile.TemporaryDirectory() as folder:
            write_form(form := Path(folder, "form.csv"), people, options)
            decision, *rest = arguments.split()
            rest += ["--seed=1", "--set=record.plot=false", f"--out={folder}/run"]
            seconds = time_python("-m", "vicinal", "decide", decision, str(form), *rest)
        print(
            f"| `{arguments}` | {people:,} | {options} | {seconds:.1f} | {seconds / baseline:.0f} |",
            flush=True,
        )


if __name__ == "__main__":
    main()
