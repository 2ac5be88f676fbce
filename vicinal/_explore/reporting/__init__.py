"""Keep what happened in a run, and tell it as a diagram and as a call that repeats it."""
