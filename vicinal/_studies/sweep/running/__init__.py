"""Execute one run of a sweep, and measure it as a row."""
