"""Run all agents in one process, either over a simulated network with a simulated clock, or round by round
without a network (lockstep).
"""
