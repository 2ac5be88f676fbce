"""Defaults, limits and notices that ``vicinal sweep`` and ``vicinal.sweep`` share."""

# The metrics shown if the user names none.
METRICS = ("rounds", "messages", "distance")
MOST_JOBS = 256
ALIKE = (
    "the seeds change nothing in this scenario, so they repeat the same run and the intervals are "
    "meaningless; use one seed, or a random graph or environment"
)
