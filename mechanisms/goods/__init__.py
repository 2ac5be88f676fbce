"""Mechanisms for private and public goods in which each message holds a full table of all agents' demands."""

FAMILIES = {
    "private-goods": "mechanism:PrivateGoodsMechanism",
    "public-goods": "mechanism:PublicGoodsMechanism",
}
ENVIRONMENTS = {
    "private-goods": "environment:PrivateGoodsEnvironment",
    "public-goods": "environment:PublicGoodsEnvironment",
}
REPRODUCTIONS = {"chapter4": "reproduction.reproduction:Chapter4"}
