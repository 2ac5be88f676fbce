"""The public part of the evaluation: the statistics of a run."""
