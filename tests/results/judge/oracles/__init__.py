"""Compare the numbers of each mechanism's result with values that are worked out here.

At an equilibrium every error is 0, whatever its formula. So the agents' results get random errors of both
signs, and the network splits into unequal components where the mechanism allows it.
"""
