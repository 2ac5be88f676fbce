"""Central analysis of consensus problems: expected results and graph conditions."""
