"""Deterministic simulation testing. A seed generates a problem, a fault schedule and the agents' state
storage, and the resulting run is checked against invariants.
"""
