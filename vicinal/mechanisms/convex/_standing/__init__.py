"""The adapter that runs market clearing among convex agents in a standing network."""
