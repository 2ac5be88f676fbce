"""The consensus algorithms that a scenario can name, and their properties."""
