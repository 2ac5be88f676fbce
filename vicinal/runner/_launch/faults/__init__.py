"""Inject faults into runs over a real broker, on this machine and in containers."""
