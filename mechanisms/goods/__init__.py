"""Private and public goods with full tables: every agent hears what every other would have."""

FAMILIES = {
    "private-goods": "mechanism:PrivateGoodsMechanism",
    "public-goods": "mechanism:PublicGoodsMechanism",
}
ENVIRONMENTS = {
    "private-goods": "environment:PrivateGoodsEnvironment",
    "public-goods": "environment:PublicGoodsEnvironment",
}
REPRODUCTIONS = {"chapter4": "reproduction.reproduction:Chapter4"}
