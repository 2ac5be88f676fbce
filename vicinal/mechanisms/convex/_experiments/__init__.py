"""Deviation experiments, simulation workloads and reproductions for market clearing among convex agents."""
