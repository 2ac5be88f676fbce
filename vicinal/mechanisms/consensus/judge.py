"""Compare the results of a consensus run with the centrally computed values.

This module exports the public names of ``vicinal.mechanisms.consensus._evaluation.judge``.
"""

from vicinal.mechanisms.consensus._evaluation.judge import judge

__all__ = ["judge"]
