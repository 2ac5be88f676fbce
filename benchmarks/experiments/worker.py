"""Measure some cases of one system in this process, and print a line of JSON for each."""

import importlib
import json
import math
import resource
import statistics
import sys
import time
from dataclasses import replace

from benchmarks.experiments import with_loop
from benchmarks.experiments.cases import Case, Job


def time_job(job: Job, seconds: list[float]) -> float:
    """Return a job's result, and append its CPU time, with that of the processes which it has started."""

    def read_clock() -> float:
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return time.process_time() + children.ru_utime + children.ru_stime

    began = read_clock()
    result = job()
    seconds.append(read_clock() - began)
    return result


def read_peak_mib() -> float:
    """Return the most memory that this process has had."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024


def measure_case(system: str, case: Case, turns: int, *, beside_loop: bool) -> dict[str, float]:
    """Return the median CPU seconds of a system and of the plain loop, which take turns, and the memory."""
    prepare = importlib.import_module(f"benchmarks.experiments.with_{system}").prepare
    prepare(replace(case, agents=5, degree=2, rounds=2, seeds=min(case.seeds, 1)))()  # does the imports
    job = prepare(case)
    figures = {"mib_before": read_peak_mib()}
    seconds: list[float] = []
    loop_seconds: list[float] = []
    for _ in range(turns):
        spread = time_job(job, seconds)
        figures.setdefault("mib", read_peak_mib())
        if beside_loop:
            # Where the draws differ, both have converged.
            expected = time_job(with_loop.prepare(case), loop_seconds)
            assert math.isclose(spread, expected, abs_tol=1e-6), f"{case}: got {spread}; expected {expected}"
            figures["loop_seconds"] = statistics.median(loop_seconds)
    return figures | {"seconds": statistics.median(seconds)}


if __name__ == "__main__":
    request = json.loads(sys.argv[1])
    for fields in request.pop("cases"):
        print(json.dumps(measure_case(case=Case(**fields), **request)), flush=True)
