"""The operator's folder: creating a network, changing its members and running its broker."""
