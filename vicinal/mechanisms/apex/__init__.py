"""APEX: repeated group decisions without money or a coordinator.

Every agent has the same budget of tokens and pays the cost that its bids impose on the others (VCG).
"""

FAMILIES = {
    "apex-voting": "mechanism:Voting",
    "apex-allocation": "mechanism:ItemAllocation",
    "apex-matching": "mechanism:Matching",
}
ENVIRONMENTS = {
    "alternatives": "_scenario.environment:Alternatives",
    "items": "_scenario.environment:Items",
    "partners": "_scenario.environment:Partners",
}
DECISIONS = {
    "vote": "_scenario.decide_scenarios:build_voting_scenario",
    "assign": "_scenario.decide_scenarios:build_allocation_scenario",
    "match": "_scenario.decide_scenarios:build_matching_scenario",
}
REPRODUCTIONS = {"apex": "_experiments.reproduction.reproduction:ApexReproduction"}
