"""Draw the graphs and inputs of a sweep from the user's functions."""
