"""What the agents and the runs of a simulation share outside their nodes: variables and files."""
