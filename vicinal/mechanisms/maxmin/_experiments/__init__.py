"""Deviation experiments, simulation workloads and reproductions for max-min fair allocation."""
