"""Twelve model-written bugs in six protocols, for ``benchmarks.explore --module``.

The model saw the manual, but not the search, and ran no search on a buggy version. Do not tune the search on
them. Each protocol is correct unless ``rules["bug"]`` names one of the mistakes in its module.

``jobs``, ``shards`` and ``watch`` last for the default duration, and the others for a few seconds. The
`eventually` conditions assume that the second half of a run is free of faults, and that stores survive.
Each module's ``FAULTS`` has the events that show its bugs when every message takes ``LATENCY`` seconds.
"""

from . import escrow, jobs, mutex, shards, stream, watch

LATENCY = 0.01

_MODULES = {
    "jobs": jobs,
    "shards": shards,
    "watch": watch,
    "stream": stream,
    "mutex": mutex,
    "escrow": escrow,
}

# name -> graph, agent, the other arguments of `search`
PROTOCOLS = {name: (module.GRAPH, module.agent, module.CHECKS) for name, module in _MODULES.items()}
# (protocol, bug) -> a table of faults under which the bug shows
FAULTS = {
    (name, bug): {"latency": LATENCY, "event": events}
    for name, module in _MODULES.items()
    for bug, events in module.FAULTS.items()
}
BUGS = list(FAULTS)
