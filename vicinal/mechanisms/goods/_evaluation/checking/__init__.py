"""Independent verification of a recorded run of a goods mechanism, for ``vicinal check``."""
