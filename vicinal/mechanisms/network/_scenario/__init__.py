"""Turn the links and flows of a network scenario into each agent's private input."""
