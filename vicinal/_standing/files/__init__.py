"""Network files and the inputs of members."""
