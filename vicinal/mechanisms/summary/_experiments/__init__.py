"""Deviation experiments, simulation workloads and reproductions for the summary mechanism."""
