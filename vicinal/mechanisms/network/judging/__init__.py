"""The public evaluation of the network mechanisms."""
