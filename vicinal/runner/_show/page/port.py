"""The port on which the page is served by default."""

DEFAULT_PAGE_PORT = 8230
# Docker Compose publishes the page of a project on the port in this variable instead.
PAGE_PORT_VARIABLE = "VICINAL_PAGE_PORT"
