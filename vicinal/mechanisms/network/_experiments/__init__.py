"""Deviation experiments, simulation workloads and reproductions for the network mechanisms."""
