"""The adapter that runs the network mechanisms in a standing network."""
