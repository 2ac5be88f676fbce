"""Notice state outside the agents' own objects, which they have in common only if they run in one process."""
