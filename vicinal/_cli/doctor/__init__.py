"""``vicinal doctor``: check that this machine can run agents, and suggest remedies."""
