"""Deviation experiments, simulation workloads and reproductions for fair sharing."""
