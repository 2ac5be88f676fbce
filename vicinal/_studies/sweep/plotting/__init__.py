"""Plot a sweep's metrics and curves."""
