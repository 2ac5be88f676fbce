"""The code of max-min fair allocation that runs inside an agent."""
