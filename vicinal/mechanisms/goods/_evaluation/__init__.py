"""The central evaluation of finished runs of private and public goods."""
