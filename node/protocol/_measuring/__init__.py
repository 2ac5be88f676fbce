"""What is measured while a protocol runs: its costs, its estimates and the evidence of a pass."""
