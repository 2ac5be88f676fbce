"""Break the connections that pass through a ``FaultInjectingProxy``."""


def break_connections(proxy):
    """Break every connection at once, as when a cable is pulled."""
    for endpoint in list(proxy._ends):
        endpoint.abort()
