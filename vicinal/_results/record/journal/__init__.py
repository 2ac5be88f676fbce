"""Log what happens in a run: its faults, absences and traced messages."""
