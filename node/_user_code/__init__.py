"""What a user's own code needs in every mode: its scripts, its declared classes and its nodes."""
