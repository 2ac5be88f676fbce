"""The code of the summary mechanism that runs inside an agent."""
