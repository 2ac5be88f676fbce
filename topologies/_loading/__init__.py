"""The steps that turn a scenario's sections into a graph and the agents' inputs."""
