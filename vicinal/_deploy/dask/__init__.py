"""``vicinal run --workers``: run agents on the workers of an existing Dask scheduler."""
