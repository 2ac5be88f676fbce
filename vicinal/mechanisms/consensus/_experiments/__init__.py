"""Deviation experiments, simulation workloads and reproductions for consensus."""
