"""A user's code in every mode: finding, importing and copying it, and giving each agent its own variables."""
