"""Turn a sweep's scenario and grid into the list of its runs."""
