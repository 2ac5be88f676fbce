"""Readers for graph file formats. docs/reference/table-files.md is the reference."""
