"""Dynamic games with private types, in which agents learn from observed actions (Sinha's thesis, ch. 6)."""

FAMILIES = {"dynamic-game": "mechanism:DynamicGame"}
ENVIRONMENTS = {
    "contribution": "_scenario.environment:ContributionGame",
    "typed-game": "_scenario.environment:ExplicitGame",
}
REPRODUCTIONS = {"chapter6": "_experiments.reproduction.chapter6:Chapter6"}
