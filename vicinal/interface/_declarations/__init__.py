"""What mechanisms and environments declare, and how general code reads it."""
