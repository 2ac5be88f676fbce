"""The agent process: its drivers, broker connections and reporting."""
