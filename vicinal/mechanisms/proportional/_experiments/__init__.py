"""Deviation experiments, simulation workloads and reproductions for two-sided markets."""
