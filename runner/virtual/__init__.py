"""Single-process execution: in virtual time over a simulated network, or in lockstep."""
