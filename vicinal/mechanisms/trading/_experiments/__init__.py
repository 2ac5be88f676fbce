"""Deviation experiments, simulation workloads and reproductions for the trading post."""
