"""The central evaluation of finished runs of APEX."""
