"""Runs in operating-system processes: launching, monitoring, fault injection and restarts."""
