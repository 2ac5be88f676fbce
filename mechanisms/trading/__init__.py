"""The augmented trading post: bids of worthless money on links, of each of which an agent needs the same.

``bids`` is an agent's side of it, ``prices`` a link's, ``agent`` what both play; ``post`` is the mechanism as
somebody sees it who knows all bids, and ``optimum`` what it is to come to. ``arrays`` plays many at once.
"""

FAMILIES = {"trading-post": "mechanism:TradingPost"}
ENVIRONMENTS = {"bandwidth": "environment:Bandwidth"}
REPRODUCTIONS = {"trading-post": "reproduction.reproduction:Plaut"}
