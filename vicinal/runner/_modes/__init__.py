"""Execute a validated scenario in the mode that was chosen: processes, virtual time or lockstep."""
