"""Consensus primitives that advance all agents of a process together."""
