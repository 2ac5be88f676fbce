"""Carry the log of agents in local processes to the handlers of the caller.

Records go through files in a temporary folder, and not through the control socket. So none is lost when a
process is killed or logs at its exit, and a flood neither fills the memory nor delays other messages.
"""
