"""The mechanism and the environment that run a bare protocol on plain private inputs."""
