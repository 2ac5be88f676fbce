"""Evaluate finished runs. Unlike the agents, the runner knows the whole scenario."""
