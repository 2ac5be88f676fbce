"""The scenario sections and environments of consensus."""
