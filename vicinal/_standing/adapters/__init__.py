"""The interface through which a mechanism runs in a standing network."""
