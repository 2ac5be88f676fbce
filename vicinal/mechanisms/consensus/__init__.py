"""The consensus mechanism, which runs one gossip algorithm (a primitive) on the agents' private values."""

FAMILIES = {"consensus": "mechanism:Consensus"}
ENVIRONMENTS = {"consensus": "_scenario.environment:PrivateValues"}
