"""Settings shared by all tests."""

from __future__ import annotations

import gc
import os

import pytest
from hypothesis import HealthCheck, settings

# Make the output independent of the user's colour and terminal size settings.
for name in ("FORCE_COLOR", "NO_COLOR", "TTY_COMPATIBLE", "TTY_INTERACTIVE", "COLUMNS", "LINES"):
    os.environ.pop(name, None)

# Use the same garbage collection threshold as the agent processes.
gc.set_threshold(20_000)

# Limit OpenBLAS to one thread. Tests run in parallel, so idle threads in subprocesses would waste CPU time.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")

# Disable Hypothesis deadlines, because shared machines stall at random; the test timeout still catches hangs.
# Use the same examples in every run, so that results are reproducible. To search for new counterexamples,
# run: pytest --hypothesis-profile=search
BY_THE_CLOCK = [HealthCheck.too_slow]
settings.register_profile("laws", derandomize=True, deadline=None, suppress_health_check=BY_THE_CLOCK)
settings.register_profile("search", settings.get_profile("laws"), derandomize=False, max_examples=500)
settings.load_profile("laws")


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers() -> int:
    """Use one more worker than there are CPUs, because some tests mostly wait for subprocesses."""
    return (os.cpu_count() or 1) + 1


def pytest_collection_finish() -> None:
    """Exclude the collected tests and their imports from garbage collection, which speeds it up."""
    gc.collect()
    gc.freeze()
