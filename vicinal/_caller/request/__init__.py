"""What a caller asks for: the scenario, keywords and receivers of notices, and the limits that refuse it."""
