"""The augmented trading post, in which agents bid artificial money on the links that they need.

``bids`` has the bidders' formulas, ``prices`` the links' price rules and ``agent`` the protocol. ``post``
computes the outcome centrally from all bids, ``optimum`` is the reference solution, and ``arrays`` is the
vectorised implementation.
"""

FAMILIES = {"trading-post": "mechanism:TradingPost"}
ENVIRONMENTS = {"bandwidth": "environment:Bandwidth"}
REPRODUCTIONS = {"trading-post": "reproduction.reproduction:Plaut"}
