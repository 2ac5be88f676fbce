"""Mechanisms for private and public goods in which each message relays the demands of all agents.

The code calls such a message a full table, in contrast to the sums that the summary mechanism relays.
"""

FAMILIES = {
    "private-goods": "mechanism:PrivateGoodsMechanism",
    "public-goods": "mechanism:PublicGoodsMechanism",
}
ENVIRONMENTS = {
    "private-goods": "_scenario.environment:PrivateGoodsEnvironment",
    "public-goods": "_scenario.environment:PublicGoodsEnvironment",
}
REPRODUCTIONS = {"chapter4": "_experiments.reproduction.chapter4:Chapter4"}
