"""The two-sided proportional mechanism, in which buyers and sellers trade at a common price."""

FAMILIES = {
    "proportional": "mechanism:ProportionalMarket",
    "proportional-gossip": "mechanism:GossipMarket",
    "proportional-network": "network_mechanism:ProportionalNetwork",
}
ENVIRONMENTS = {
    "two-sided-market": "_scenario.environment:TwoSidedMarket",
    "two-sided-network": "_scenario.network_environment:TwoSidedNetwork",
}
REPRODUCTIONS = {"proportional": "_experiments.reproduction.reproduction:MarketReproduction"}
