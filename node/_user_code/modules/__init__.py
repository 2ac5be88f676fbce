"""Loading and archiving of the user's Python modules."""
