"""Run one problem with several mechanisms, and compare the outcomes."""
