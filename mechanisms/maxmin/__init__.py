"""The largest least amount, by mechanisms in which agents say what they need and bid nothing.

The environment is that of the trading post.
"""

FAMILIES = {"maxmin": "mechanism:Maxmin"}
