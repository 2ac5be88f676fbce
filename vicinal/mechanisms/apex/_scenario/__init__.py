"""The scenario sections and environments of APEX."""
