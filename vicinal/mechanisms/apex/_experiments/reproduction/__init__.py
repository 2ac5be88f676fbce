"""Reproduce the APEX paper's examples and Theorem 5, and measure regret and distance from equilibrium."""
