"""Four agents with unequal degrees and inputs. The graph's diameter is 2."""

from vicinal.node.protocol import AgentConfig

GRAPH = {"a": ("b",), "b": ("a", "c", "d"), "c": ("b", "d"), "d": ("b", "c")}
INPUTS = {"a": 9.0, "b": -2.0, "c": 0.5, "d": 4.0}
MEAN = 2.875


def configure(primitive, stopping, private=None, **rules):
    """Return each agent's configuration. ``private`` maps agents to changes of their input."""
    rules |= {"primitive": primitive, "stopping": stopping}
    configs = {}
    for i, neighbours in GRAPH.items():
        own = {"family": "value", "value": [INPUTS[i]], **(private or {}).get(i, {})}
        configs[i] = AgentConfig(i, "run", neighbours, neighbours, own, rules)
    return configs
