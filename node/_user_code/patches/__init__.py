"""Find the patches that agents in other processes would lack, so that they would call the real thing."""
