"""Dynamic games with private types, in which agents learn from observed actions (Sinha's thesis, ch. 6)."""

FAMILIES = {"dynamic-game": "mechanism:DynamicGame"}
ENVIRONMENTS = {"contribution": "environment:ContributionGame", "typed-game": "environment:ExplicitGame"}
REPRODUCTIONS = {"chapter6": "reproduction.reproduction:Chapter6"}
