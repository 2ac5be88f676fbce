"""The public part of the driver: the store of an agent's state."""
