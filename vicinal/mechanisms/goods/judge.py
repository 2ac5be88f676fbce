"""Compare the result of a private-goods or public-goods run with the centrally computed optimum.

This module exports the public names of ``vicinal.mechanisms.goods._evaluation.judge``.
"""

from vicinal.mechanisms.goods._evaluation.judge import judge

__all__ = ["judge"]
