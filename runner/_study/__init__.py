"""Studies: a standing network that is simulated over a table of inputs, then checked and summarised."""
