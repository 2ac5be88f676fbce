"""Solve a short game at every history of actions, without a grid of beliefs."""
