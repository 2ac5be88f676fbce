"""Queries of the operating system: memory, processors and platform differences."""
