"""Run one problem with several mechanisms, or in every mode, and compare the outcomes."""
