"""The code of the trading post that runs inside an agent."""
