"""Tests of the folders in ``vicinal/_functions``."""
