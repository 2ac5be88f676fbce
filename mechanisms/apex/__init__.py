"""APEX: a group decides again and again, without money and without anybody in charge. Everybody spends the
same number of tokens, and pays what its wishes cost the others."""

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
REPRODUCTIONS = {"apex": "reproduction.reproduction:Apex"}
