"""The neighbour exchange benchmark in other frameworks. ``benchmarks.peers.table`` compares them."""
