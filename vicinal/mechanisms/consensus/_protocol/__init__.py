"""The code of consensus that runs inside an agent."""
