"""The public allocation and tax rules of the network mechanisms."""
