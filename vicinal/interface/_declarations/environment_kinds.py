"""The kinds of environment that general code must know by name."""

# The ``environment.kind`` of mechanisms that declare no environment of their own.
PRIVATE_INPUTS = "private-inputs"
