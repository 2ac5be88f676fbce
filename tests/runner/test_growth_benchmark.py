"""Test that the growth benchmark has a job for every bundled mechanism."""

from benchmarks.growth import JOBS, WARM_UP_AGENTS
from vicinal.interface import plugins
from vicinal.topologies import from_python


def test_every_bundled_mechanism_has_a_job_that_loads():
    bundled = [
        n for n in plugins.names() if type(plugins.family(n)).__module__.startswith("vicinal.mechanisms.")
    ]
    loaded = [from_python.load(**JOBS[name].arguments(WARM_UP_AGENTS)) for name in bundled]
    assert [scenario.family.name for scenario in loaded] == bundled != []
