"""Storage of runs: the run directory, per-round measurements, events and counters."""
