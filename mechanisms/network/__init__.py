"""Network mechanisms (thesis chapters 1 to 3), which share links, spectrum or power of fixed capacity.

``contracts`` defines allocations and taxes, ``prices`` the price dynamics, and ``agent`` the distributed
protocol. ``environment`` turns a scenario into each agent's input, and ``judging`` evaluates runs centrally.

Comments refer to two assumptions of the thesis. (A2): every optimal amount lies strictly between its bounds.
(A4): on every link, at least two agents (in multicast, two groups) get a positive amount at the optimum.
"""

FAMILIES = {"unicast": "mechanism:Unicast", "multicast": "mechanism:Multicast", "linear": "mechanism:Linear"}
ENVIRONMENTS = {"network": "environment.environment:SharedLinks"}
