"""Start, step and close a protocol's generator, and validate what it sends."""
