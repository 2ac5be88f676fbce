"""``vicinal check``: verify a finished run from its stored data and its scenario."""
