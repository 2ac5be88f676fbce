"""Guards on the user's code: edited files, shared state, settings of PyTorch, and its tracebacks."""
