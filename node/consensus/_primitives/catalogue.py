"""The declaration of every consensus algorithm. Validation, runs, checks and tests all derive from it."""

import math

import numpy as np

from vicinal.node.consensus._gossip.mixers import (
    FlowUpdatingMixer,
    MetropolisMixer,
    PushSumMixer,
    RunningSumsMixer,
)
from vicinal.node.consensus._primitives import finite
from vicinal.node.consensus._primitives.declaration import Average, FiniteAlgorithm, ScalarAverage
from vicinal.node.consensus._vectorised.averaging import (
    VectorisedFlowUpdating,
    VectorisedMetropolis,
    VectorisedRatioConsensus,
)
from vicinal.node.consensus.flow import flow_updating
from vicinal.node.consensus.metropolis import metropolis
from vicinal.node.consensus.ratio import ratio

_DECLARATIONS: tuple[Average | FiniteAlgorithm, ...] = (
    FiniteAlgorithm(name="minimum", run=finite.run_minimum, reference=min, accepts_directed=True),
    FiniteAlgorithm(name="maximum", run=finite.run_maximum, reference=max, accepts_directed=True),
    FiniteAlgorithm(
        name="set",
        run=finite.run_set_flooding,
        reference=math.fsum,
        plan_asynchronously=finite.plan_set_flooding,
        counts_agents=True,
        relays_inputs=True,
    ),
    FiniteAlgorithm(name="tree", run=finite.run_tree_sum, reference=math.fsum, counts_agents=True),
    FiniteAlgorithm(name="diameter", run=finite.report_diameter, reference=None, accepts_directed=True),
    Average(
        name="ratio",
        mixer=PushSumMixer,
        asynchronous_mixer=RunningSumsMixer,
        accepts_directed=True,
        accepts_varying_graphs=True,
        is_convex=True,
        edge_weights=lambda degrees: 1 / (1 + degrees),
        scalar=ScalarAverage(
            create=lambda config, x, options: ratio(x, config.in_neighbours, 1.0, *options),
            vectorise=lambda edges, x, rules: VectorisedRatioConsensus(edges, x),
        ),
    ),
    Average(
        name="metropolis",
        mixer=MetropolisMixer,
        accepts_varying_graphs=True,
        accepts_acceleration=True,
        is_convex=True,
        edge_weights=lambda degrees: 1 / (1 + np.maximum.outer(degrees, degrees)),
        scalar=ScalarAverage(
            create=lambda config, x, options: metropolis(
                x, config.in_neighbours, config.rules.get("rho"), *options
            ),
            vectorise=lambda edges, x, rules: VectorisedMetropolis(edges, x, rules.get("rho")),
            setup_rounds=1,  # neighbours exchange their degrees
        ),
    ),
    Average(
        name="flow",
        mixer=FlowUpdatingMixer,
        asynchronous_mixer=FlowUpdatingMixer,
        scalar=ScalarAverage(
            create=lambda config, x, options: flow_updating(x, config.in_neighbours, *options),
            vectorise=lambda edges, x, rules: VectorisedFlowUpdating(edges, x),
        ),
    ),
    FiniteAlgorithm(
        name="trimmed",
        run=finite.run_trimmed_averaging,
        reference=None,
        is_exact=False,
        accepts_directed=True,
        is_convex=True,
    ),
)

PRIMITIVES = {primitive.name: primitive for primitive in _DECLARATIONS}
GOSSIP_AVERAGES = {name: each for name, each in PRIMITIVES.items() if isinstance(each, Average)}
FINITE_ALGORITHMS = {name: each for name, each in PRIMITIVES.items() if isinstance(each, FiniteAlgorithm)}
SCALAR_AVERAGES = {name: each.scalar for name, each in GOSSIP_AVERAGES.items() if each.scalar}

EXACT_ALGORITHMS = tuple(name for name, each in FINITE_ALGORITHMS.items() if each.is_exact)
AVERAGING_ALGORITHMS = tuple(name for name in PRIMITIVES if name not in EXACT_ALGORITHMS)
ASYNCHRONOUS_ALGORITHMS = (
    *(name for name, each in GOSSIP_AVERAGES.items() if each.asynchronous_mixer),
    *(name for name, each in FINITE_ALGORITHMS.items() if each.plan_asynchronously),
)
RELAYING_ALGORITHMS = tuple(name for name, each in FINITE_ALGORITHMS.items() if each.relays_inputs)
