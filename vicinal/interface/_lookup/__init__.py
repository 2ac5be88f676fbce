"""Find the plugin or function that a user has named, and suggest one if there is none."""
