"""The code of fair sharing that runs inside an agent."""
