"""Reproduce the figures on fair allocation in chapter 5 of Sinha's thesis."""
