"""The price dynamics of the network mechanisms."""
