"""Value types and utility families that the scenario sections share."""
