"""The central evaluation of finished runs of two-sided markets."""
