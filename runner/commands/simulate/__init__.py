"""Deterministic simulation: generate instances, faults and stores from a seed, and check invariants."""
