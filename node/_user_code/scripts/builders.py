"""Helpers that rebuild values for which Python has no literal.

``source_module.py`` copies their source text into the module that it writes, so they must import nothing.
"""


def restore_instance(cls: type, /, **attributes: object) -> object:
    """Return an instance with these attributes, without calling its constructor."""
    instance: object = object.__new__(cls)
    for name, value in attributes.items():
        object.__setattr__(instance, name, value)
    return instance


def build_graph(cls: type, attributes: object, nodes: object, edges: object) -> object:
    """Return a networkx graph with its nodes and edges in this order."""
    graph = cls()
    graph.graph.update(attributes)
    graph.add_nodes_from(nodes)
    graph.add_edges_from(edges)
    return graph
