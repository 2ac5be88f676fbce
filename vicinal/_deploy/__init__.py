"""Runs on other machines: Docker Compose, Kubernetes, machines that only have vicinal, and Dask."""
