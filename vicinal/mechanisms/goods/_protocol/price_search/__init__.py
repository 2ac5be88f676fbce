"""The price search, in which the agents find the equilibrium by bracketing the market-clearing price. It
solves problems that repeated best response does not (docs/mechanisms/goods.md).
"""
