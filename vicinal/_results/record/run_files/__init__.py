"""Create a run directory, and read and write its small files."""
