"""MQTT without I/O: its packets, the rules of the simulated broker, and the wording of diagrams."""
