"""Reproduce the repeated public-good game in section 6.5 of Sinha's thesis."""
