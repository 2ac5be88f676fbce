"""Weighted averages of arrays on directed and time-varying graphs."""
