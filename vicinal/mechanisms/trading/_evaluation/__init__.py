"""The central evaluation of finished runs of the trading post."""
