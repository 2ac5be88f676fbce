"""Run APEX on any problem for which the user supplies an optimiser. See docs/mechanisms/apex.md."""
