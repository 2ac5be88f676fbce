"""Reproduction of the published results for the two-sided proportional mechanism."""
