"""Network mechanisms (thesis chapters 1 to 3), which share links, spectrum or power of fixed capacity.

``_protocol.contracts`` defines allocations and taxes, ``_protocol.prices`` the price dynamics, and
``_protocol.agent`` the distributed protocol. ``_scenario`` turns a scenario into each agent's input, and
``_evaluation`` evaluates runs centrally.

Comments refer to two assumptions of the thesis. (A2): every optimal amount lies strictly between its bounds.
(A4): on every link, at least two agents (in multicast, two groups) get a positive amount at the optimum.
"""

FAMILIES = {
    "unicast": "mechanism:UnicastMechanism",
    "multicast": "mechanism:MulticastMechanism",
    "linear": "mechanism:LinearMechanism",
}
ENVIRONMENTS = {"network": "_scenario.environment:SharedLinks"}
