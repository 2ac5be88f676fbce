"""APEX around the user's own optimiser. See docs/apex-optimiser.md."""
