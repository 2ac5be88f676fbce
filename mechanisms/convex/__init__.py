"""Agents with private convex programs that share limits on their total use. See docs/convex.md."""

FAMILIES = {"clearing": "mechanism:Clearing"}
ENVIRONMENTS = {"convex": "environment:Convex"}
