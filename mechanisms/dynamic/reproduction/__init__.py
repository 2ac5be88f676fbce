"""Reproduce section 6.5 of Sinha's thesis."""
