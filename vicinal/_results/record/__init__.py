"""Storage of runs: the run directory, per-round measurements, events and counters.

The record, ``costs.parquet`` and ``sweep.parquet`` carry checksums of their values, but not of Parquet's
headers. A file that pandas has rewritten has none. In the costs, the Parquet key ``vicinal.costs_format`` is
1, and ``vicinal.run`` holds the run's id. If the scenario includes a file named ``costs.parquet``, they are
in ``vicinal-costs.parquet``.
"""
