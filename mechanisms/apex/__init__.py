"""APEX: repeated group decisions without money or a coordinator.

Every agent has the same budget of tokens and pays the cost that its bids impose on the others (VCG).
"""

FAMILIES = {
    "apex-voting": "mechanism:Voting",
    "apex-allocation": "mechanism:ItemAllocation",
    "apex-matching": "mechanism:Matching",
}
ENVIRONMENTS = {
    "alternatives": "environment:Alternatives",
    "items": "environment:Items",
    "partners": "environment:Partners",
}
DECISIONS = {"vote": "_decide:vote", "assign": "_decide:assign", "match": "_decide:match"}
REPRODUCTIONS = {"apex": "reproduction.reproduction:Apex"}
