"""Consensus and gossip primitives, from which protocols are composed."""
