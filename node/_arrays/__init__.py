"""The arrays in the inputs and return values of a user's function."""
