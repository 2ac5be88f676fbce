"""Scenarios from Python objects, such as graphs and data frames."""
