"""Mechanisms that maximise the smallest amount. Agents report their needs and do not bid.

These mechanisms use the same ``bandwidth`` environment as the trading post.
"""

FAMILIES = {"maxmin": "mechanism:Maxmin"}
