"""Dynamic games of private types: agents learn from what others do (thesis, chapter 6)."""

FAMILIES = {"dynamic-game": "mechanism:DynamicGame"}
ENVIRONMENTS = {"contribution": "environment:ContributionGame", "typed-game": "environment:ExplicitGame"}
REPRODUCTIONS = {"chapter6": "reproduction.reproduction:Chapter6"}
