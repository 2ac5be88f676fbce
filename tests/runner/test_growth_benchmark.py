"""Test that the growth benchmark has a job for every bundled mechanism."""

from benchmarks.growth import JOBS, WARM_UP_AGENTS
from vicinal.interface import plugins
from vicinal.topologies._python_api import from_python


def test_every_bundled_mechanism_has_a_job_that_loads():
    bundled = [
        n
        for n in plugins.mechanism_names()
        if type(plugins.load_mechanism(n)).__module__.startswith("vicinal.mechanisms.")
    ]
    loaded = [from_python.scenario_from_arguments(**JOBS[name].arguments(WARM_UP_AGENTS)) for name in bundled]
    assert [scenario.family.name for scenario in loaded] == bundled != []
