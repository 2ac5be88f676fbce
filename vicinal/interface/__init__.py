"""The interface between mechanisms and the runner. Authors import it from ``vicinal.mechanisms``."""
