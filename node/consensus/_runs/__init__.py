"""Complete consensus runs, from network discovery to the stop decision."""
