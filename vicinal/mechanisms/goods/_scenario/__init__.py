"""The scenario sections and environments of private and public goods."""
