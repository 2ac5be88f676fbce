"""Fair sharing of one good among agents with private types, who have an incentive to exaggerate."""

FAMILIES = {
    "fair": "mechanism:Fair",
    "fair-bayesian": "mechanism:Bayesian",
    "clarke": "mechanism:Clarke",
    "peak-price": "mechanism:PeakPrice",
}
ENVIRONMENTS = {"types": "environment:Types"}
REPRODUCTIONS = {"chapter5": "reproduction.reproduction:Chapter5"}
