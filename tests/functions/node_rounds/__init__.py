"""Tests of ``run_rounds``."""
