"""Run async agents in virtual time, and search for the faults that break them."""
