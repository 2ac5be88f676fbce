"""The scenario sections and environments of two-sided markets."""
