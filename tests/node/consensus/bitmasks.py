"""Read the sets of agents that the vectorised discovery of the network's size sends."""

from vicinal.node.consensus._vectorised.size_discovery import _set_bit_positions


def decode_agent_bitmask(ids, bits):
    """Decode a set of agents from a bitmask, in which bit k stands for ``ids[k]``."""
    return [ids[k] for k in _set_bit_positions(bits)]
