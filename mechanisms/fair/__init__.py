"""Fair shares for agents of a few types, who all have a reason to exaggerate."""

FAMILIES = {
    "fair": "mechanism:Fair",
    "fair-bayesian": "mechanism:Bayesian",
    "clarke": "mechanism:Clarke",
    "peak-price": "mechanism:PeakPrice",
}
ENVIRONMENTS = {"types": "environment:Types"}
REPRODUCTIONS = {"chapter5": "reproduction.reproduction:Chapter5"}
