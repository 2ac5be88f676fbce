"""The checks and measures of error that the judges of all mechanisms share."""
