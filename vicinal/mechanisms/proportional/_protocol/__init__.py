"""The code of two-sided markets that runs inside an agent."""
