"""The code of dynamic games that runs inside an agent."""
