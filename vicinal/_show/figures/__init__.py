"""Figures of recorded runs: ``vicinal plot`` and the overview saved in each run directory."""
