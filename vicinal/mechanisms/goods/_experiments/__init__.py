"""Deviation experiments, simulation workloads and reproductions for private and public goods."""
