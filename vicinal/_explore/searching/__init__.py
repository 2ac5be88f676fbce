"""Draw faults for many runs until one fails, and shrink them to the few that matter."""
