"""The central evaluation of finished runs of max-min fair allocation."""
