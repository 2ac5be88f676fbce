"""The augmented trading post, in which agents bid artificial money on the links that they need.

``_protocol.bids`` has the bidders' formulas, ``_protocol.price_rules`` the links' price rules and
``_protocol.agent`` the protocol. ``_evaluation.central_post`` computes the outcome centrally from all bids,
``_evaluation.optimum`` is the reference solution, and ``_protocol.vectorised`` is the vectorised
implementation.
"""

FAMILIES = {"trading-post": "mechanism:TradingPost"}
ENVIRONMENTS = {"bandwidth": "_scenario.environment:BandwidthEnvironment"}
REPRODUCTIONS = {"trading-post": "_experiments.reproduction.reproduction:PlautReproduction"}
