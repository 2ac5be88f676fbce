"""Run an agent's code in virtual time, and watch that it depends only on its seed."""
