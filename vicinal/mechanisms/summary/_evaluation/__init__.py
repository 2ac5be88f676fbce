"""The central evaluation of finished runs of the summary mechanism."""
