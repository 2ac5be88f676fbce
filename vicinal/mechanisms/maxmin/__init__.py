"""Mechanisms that maximise the smallest bandwidth of any agent. Agents report the links that they need, and
do not bid.

These mechanisms use the same ``bandwidth`` environment as the trading post.
"""

FAMILIES = {"maxmin": "mechanism:Maxmin"}
