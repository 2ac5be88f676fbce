"""The option ``intercept``, with which an unmodified library runs inside a simulated agent."""
