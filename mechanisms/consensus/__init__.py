"""Agents that agree on a number: a primitive of gossip as a run of its own."""

FAMILIES = {"consensus": "mechanism:Consensus"}
ENVIRONMENTS = {"consensus": "environment:PrivateValues"}
