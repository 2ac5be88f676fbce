"""The scenario sections and environments of fair sharing."""
