"""What a scenario means for a simulated network: its agents, and its links."""
