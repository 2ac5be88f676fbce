"""Play one seeded run with its messages and faults, and decide whether it has failed."""
