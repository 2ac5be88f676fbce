"""Presentation of runs: terminal tables, progress displays, figures and the web page."""
