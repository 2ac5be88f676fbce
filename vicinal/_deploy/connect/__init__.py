"""Nodes in the users' own programs: ``vicinal.connect``, and what its two commands need."""
