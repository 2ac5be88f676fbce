"""Studies, which make many runs to answer one question."""
