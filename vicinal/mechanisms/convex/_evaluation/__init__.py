"""The central evaluation of finished runs of market clearing among convex agents."""
