"""The statistics that every run has, regardless of its mechanism.

This module exports the public names of ``vicinal._results.judge.run_statistics``.
"""

from vicinal._results.judge.run_statistics import RunStatistics

__all__ = ["RunStatistics"]
