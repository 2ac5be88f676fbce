"""The consensus mechanism, which runs a single gossip primitive on the agents' private values."""

FAMILIES = {"consensus": "mechanism:Consensus"}
ENVIRONMENTS = {"consensus": "environment:PrivateValues"}
