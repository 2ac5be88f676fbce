"""Readers for graph file formats. The scenario's reference lists them under ``[topology]``."""
