"""The central evaluation of finished runs of dynamic games."""
