"""The scenarios from which ``vicinal new`` starts for a market.

The bundled markets draw their suppliers at random. These list them, so that each states its capacity.
"""

_ENVIRONMENT = """
[environment]
kind = "two-sided-market"
players.anna.valuation = { form = "log", weight = 6.0, scale = 1.0 }
players.ben.valuation = { form = "linear", slope = 2.0 }
players.mill-1 = { cost = { form = "quadratic", slope = 1.0 }, capacity = 4.0 }
players.mill-2 = { cost = { form = "power", factor = 0.5, exponent = 3.0 }, capacity = 4.0 }
"""
HUB_TEMPLATE = f'topology.links = "hub"{_ENVIRONMENT}'
GOSSIP_TEMPLATE = f'topology.edges = [["anna", "mill-1"], ["mill-1", "ben"], ["ben", "mill-2"]]{_ENVIRONMENT}'
