"""What the running test ignores. The pytest plugin sets it at every start, so this imports nothing."""

# The names of the notices in the test's markers `vicinal_ignore`.
IGNORED_NOTICES: set[str] = set()
