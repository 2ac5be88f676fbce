"""The scenario sections and environments of the trading post."""
