"""Spread the runs of a sweep over Dask workers."""
