"""Names of released versions."""
