"""Readers for graph file formats. docs/graphs.md is the reference."""
