"""Runs on other machines: Docker Compose, Kubernetes and Dask."""
