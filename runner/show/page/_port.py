"""The port on which the page is served by default."""

PORT = 8230
