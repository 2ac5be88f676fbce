"""Place the agents in host processes, and start, supply and restart those."""
