"""Find a protocol by its stored name, and wrap it for the agent that runs it."""
