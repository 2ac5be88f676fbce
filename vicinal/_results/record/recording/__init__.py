"""Collect what the agents report while they run."""
