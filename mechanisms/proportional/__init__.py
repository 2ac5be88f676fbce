"""Buyers and sellers who meet in a price: the two-sided proportional mechanism."""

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
