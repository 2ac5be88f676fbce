"""Fair sharing of one good among agents with private types, who have an incentive to exaggerate."""

FAMILIES = {
    "fair": "mechanism:DominantFairSharing",
    "fair-bayesian": "mechanism:BayesianFairSharing",
    "clarke": "mechanism:ClarkeSharing",
    "peak-price": "mechanism:PeakLoadPricing",
}
ENVIRONMENTS = {"types": "_scenario.environment:PrivateTypesEnvironment"}
REPRODUCTIONS = {"chapter5": "_experiments.reproduction.chapter5:Chapter5"}
