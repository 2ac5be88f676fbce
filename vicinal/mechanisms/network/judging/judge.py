"""Evaluate a finished network run against the planner's optimum and the mechanism's guarantees.

This module exports the public names of ``vicinal.mechanisms.network._evaluation.judge``.
"""

from vicinal.mechanisms.network._evaluation.judge import judge

__all__ = ["judge"]
