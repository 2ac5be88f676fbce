"""Run a user's function as an agent, in rounds or async, and judge what it returns."""
