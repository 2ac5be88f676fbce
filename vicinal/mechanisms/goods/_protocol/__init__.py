"""The code of private and public goods that runs inside an agent."""
