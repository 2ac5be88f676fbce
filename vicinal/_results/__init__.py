"""What a run leaves behind: its record, and its judged result."""
