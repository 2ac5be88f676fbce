"""Reproduction of the published results for the trading post."""
