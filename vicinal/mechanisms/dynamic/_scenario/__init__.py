"""The scenario sections and environments of dynamic games."""
