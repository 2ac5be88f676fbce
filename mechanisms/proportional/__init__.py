"""The two-sided proportional mechanism, in which buyers and sellers trade at a common price."""

FAMILIES = {
    "proportional": "mechanism:Proportional",
    "proportional-gossip": "mechanism:Gossip",
    "proportional-network": "network_mechanism:ProportionalNetwork",
}
ENVIRONMENTS = {
    "two-sided-market": "environment:TwoSidedMarket",
    "two-sided-network": "network_environment:TwoSidedNetwork",
}
REPRODUCTIONS = {"proportional": "reproduction.reproduction:Markets"}
