"""The central evaluation of finished runs of fair sharing."""
