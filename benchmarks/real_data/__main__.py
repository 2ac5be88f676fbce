"""Compare vicinal in lockstep with a bare loop: ``python -m benchmarks.real_data [JOB ...] [--times 10]``.

Each job runs in a new process, with the record and the picture. The CPU time and the memory of a tiny run are
subtracted, so the figures show what grows with the size.
"""

import argparse
import multiprocessing
import resource
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import numpy as np

import vicinal
from benchmarks.real_data.protocols import PIXELS, RING, run_bare_loop, track, train
from benchmarks.real_data.regression import AGENTS
from vicinal._base.system.blas_threads import limit_to_one_thread


@dataclass(frozen=True)
class Job:
    """A problem's size. ``grows`` names the field that ``--times`` multiplies."""

    description: str
    grows: str
    rounds: int = 100
    rows: int = 100
    entries: int = 100_352
    has_estimate: bool = False
    tracks: bool = False

    def build_problem(self) -> dict[str, Any]:
        """Return the arguments of ``run_bare_loop``."""
        if self.tracks:
            rules = {"rounds": self.rounds, "entries": self.entries}
            return {"agent": track, "private": {k: k for k in range(AGENTS)}, "rules": rules}
        rng = np.random.default_rng(0)
        shards = {k: rng.standard_normal((self.rows, PIXELS), dtype=np.float32) for k in range(AGENTS)}
        rules = {"rounds": self.rounds, "weights": self.entries, "records_model": self.has_estimate}
        return {"agent": train, "private": shards, "rules": rules}


_ESTIMATE = "an estimate of {entries:,} entries, {rounds:,} rounds"
JOBS = {
    # Ten times these weights exceed the largest message.
    "model": Job("a model of {entries:,} weights, {rounds} rounds", "rounds", rounds=30, entries=1_003_520),
    "shards": Job("shards of {rows:,} rows, {rounds} rounds", "rows", rows=7500),
    "long": Job(_ESTIMATE, "rounds", has_estimate=True),
    "estimate": Job(_ESTIMATE, "rounds", rounds=300, entries=1000, has_estimate=True, tracks=True),
}
_TINY = Job("", "", rounds=5, entries=1, has_estimate=True, tracks=True)


def time_bare_loop(problem: dict[str, Any]) -> tuple[float, Any]:
    """Return the CPU seconds of the bare loop, and its answer."""
    began = time.process_time()
    answer = run_bare_loop(**problem)
    return time.process_time() - began, answer


def time_vicinal(job: Job, problem: dict[str, Any], answer: Any) -> tuple[float, float]:
    """Return the CPU seconds of a run and the MB of its directory, after comparing it with the answer."""
    options: dict[str, Any] = {
        "expected": answer if job.has_estimate else None,
        "overrides": {"mechanism.max_message_mib": 1 + 4 * job.entries // 2**20},
        "warn": lambda text: None,
    }
    with tempfile.TemporaryDirectory() as folder:
        out = Path(folder, "run")
        began = time.process_time()
        result = vicinal.run(RING, **problem, **options, lockstep=True, plot=True, out=out)
        value = result.values[0]
        seconds = time.process_time() - began
        np.testing.assert_array_equal(value, answer)
        assert any(out.glob("*.png")), result.notices
        assert job.has_estimate == any("estimate" in name for name in result.recorded_names), result.notices
        return seconds, sum(file.stat().st_size for file in out.rglob("*")) / 1e6


def read_peak_mb() -> float:
    """Return the largest resident memory that this process has had."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024 / 1e6


def measure(job: Job) -> tuple[float, ...]:
    """Return the CPU seconds of the bare loop and of vicinal, the MB of both, and the MB on disk."""
    with limit_to_one_thread():
        tiny = _TINY.build_problem()
        fixed = min(time_vicinal(_TINY, tiny, run_bare_loop(**tiny))[0] for _ in range(2))
        base_mb = read_peak_mb()
        problem = job.build_problem()
        bare, answer = min((time_bare_loop(problem) for _ in range(2)), key=lambda pair: pair[0])
        bare_mb = read_peak_mb() - base_mb
        seconds, disk_mb = time_vicinal(job, problem, answer)
    return bare, seconds - fixed, bare_mb, read_peak_mb() - base_mb, disk_mb


def measure_row(job: Job, repeats: int) -> str:
    """Return a job's row of the table, with the medians of runs in new processes."""
    runs = []
    for _ in range(repeats):
        with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
            runs.append(pool.submit(measure, job).result())
    bare, seconds, *megabytes = np.median(runs, axis=0)
    times = f"{bare:.2f} | {seconds:.2f} | {seconds / bare:.1f}"
    sizes = " | ".join(f"{size:,.0f}" for size in megabytes)
    return f"| {job.description.format(**vars(job))} | {times} | {sizes} |"


def main() -> None:
    """Print a Markdown table with one row for each job."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=f"by default all of: {', '.join(JOBS)}")
    parser.add_argument(
        "--times", type=int, default=1, help="multiplies the shards' rows, or else the rounds"
    )
    parser.add_argument("--repeats", type=int, default=3, help="the runs of each job")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.jobs if name not in JOBS]:
        parser.error(f"no job {unknown[0]!r}; expected one of {', '.join(JOBS)}")
    print("| job | bare loop, CPU s | vicinal, CPU s | ratio | bare loop, MB | vicinal, MB | disk, MB |")
    print("|---" * 7 + "|", flush=True)
    for name in arguments.jobs or JOBS:
        job = JOBS[name]
        job = replace(job, **{job.grows: getattr(job, job.grows) * arguments.times})
        print(measure_row(job, arguments.repeats), flush=True)


if __name__ == "__main__":
    main()
