"""Scheduling for agents that have private convex programs and share limits on their total resource use.

See docs/mechanisms/convex.md.
"""

FAMILIES = {"clearing": "mechanism:Clearing"}
ENVIRONMENTS = {"convex": "_scenario.environment:ConvexDevices"}
