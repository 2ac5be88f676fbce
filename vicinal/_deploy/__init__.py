"""Runs on other machines: Docker Compose, Kubernetes, machines that only have vicinal, and Dask.

``connect`` is for nodes in users' own programs, which belong to no run.
"""
