"""Generate simulation cases with a limited number of agents. Larger cases are discarded before their
expensive fault-free reference run is computed.
"""

import contextlib
from unittest import mock

from vicinal.runner.commands.simulate.cases import draw
from vicinal.runner.commands.simulate.instances import SimulationInstance


class _Unwanted(Exception):
    pass


def cases_of(seeds, agents, free=None):
    """Generate a simulation case for each seed, and yield those with at most ``agents`` agents. ``free=True``
    keeps only asynchronous cases, and ``free=False`` only round-based ones.
    """
    played = SimulationInstance.reference

    def reference(instance):
        if len(instance.parts) > agents or free not in (None, instance.free):
            raise _Unwanted
        return played(instance)

    for seed in seeds:
        case = None
        with mock.patch.object(SimulationInstance, "reference", reference), contextlib.suppress(_Unwanted):
            case = draw(seed)
        if case is not None:
            yield case
