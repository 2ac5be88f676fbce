"""The code of market clearing among convex agents that runs inside an agent."""
