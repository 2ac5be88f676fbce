"""Aids for writing scenario files: templates and the JSON schema."""
