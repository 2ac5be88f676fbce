"""Performance benchmarks. The results and commands are in benchmarks/README.md."""
