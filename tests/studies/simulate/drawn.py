"""Generate simulation cases with a limited number of agents. Larger cases are discarded before their
expensive fault-free reference run is computed.
"""

import contextlib
import random
from unittest import mock

from vicinal._studies.simulate.cases import MEMBERSHIP_ONE_IN, generate_case
from vicinal._studies.simulate.instances import SimulationInstance


class _Unwanted(Exception):
    pass


def cases_of(seeds, agents, free=None):
    """Generate a simulation case for each seed, and yield those with at most ``agents`` agents. ``free=True``
    keeps only asynchronous cases, and ``free=False`` only round-based ones.
    """
    played = SimulationInstance.reference_run

    def reference(instance):
        if len(instance.configs) > agents or free not in (None, instance.is_asynchronous):
            raise _Unwanted
        return played(instance)

    for seed in seeds:
        case = None
        with (
            mock.patch.object(SimulationInstance, "reference_run", reference),
            contextlib.suppress(_Unwanted),
        ):
            case = generate_case(seed)
        if case is not None:
            yield case


def membership_cases(seeds, agents):
    """Yield the cases of ``cases_of`` in which agents leave, die or join late. The seed alone decides this,
    so the other cases need no reference run.
    """
    chosen = (seed for seed in seeds if random.Random(f"members {seed}").randrange(MEMBERSHIP_ONE_IN) == 0)
    for case in cases_of(chosen, agents):
        assert case.members, f"seed {case.seed}: the simulator selects these cases differently"
        yield case
