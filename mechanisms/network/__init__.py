"""Network mechanisms (thesis chapters 1 to 3): shares of links, spectrum or power under hard capacities.

``contracts`` has one mechanism a module, ``prices`` how agents find prices, ``protocol`` what they play,
``scenario`` what is told whom, and ``judging`` what no agent uses.
"""

FAMILIES = {"unicast": "mechanism:Unicast", "multicast": "mechanism:Multicast", "linear": "mechanism:Linear"}
ENVIRONMENTS = {"network": "environment.environment:SharedLinks"}
