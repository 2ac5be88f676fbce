"""The code of the network mechanisms that runs inside an agent."""
