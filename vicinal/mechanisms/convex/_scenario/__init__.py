"""The scenario sections and environments of market clearing among convex agents."""
