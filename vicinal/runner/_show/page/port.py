"""The port on which the page is served by default."""

DEFAULT_PAGE_PORT = 8230
