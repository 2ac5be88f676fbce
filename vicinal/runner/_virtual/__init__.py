"""Run all agents in one process, over a simulated network with a simulated clock."""
