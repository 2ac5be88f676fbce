"""The parts of a host group, which steps the agents of one process together."""
