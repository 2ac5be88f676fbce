"""The arrays in the inputs and return values of a run with ``mechanism.keep_arrays``."""
