"""``vicinal sweep``: run a resumable grid of parameters and seeds in parallel."""
