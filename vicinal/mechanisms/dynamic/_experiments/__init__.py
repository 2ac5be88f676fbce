"""Deviation experiments, simulation workloads and reproductions for dynamic games."""
