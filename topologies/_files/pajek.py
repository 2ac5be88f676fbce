"""Read Pajek files.

The networkx reader misreads sections after the first list of edges, drops neighbours in adjacency lists, and
merges vertices that share a label.
"""

import re
from collections.abc import Iterator
from itertools import takewhile

from vicinal.topologies._files.attributes import parse_cell, spells_number
from vicinal.topologies._files.graph_data import FileEdge, GraphData, UnreadableFile, check_node_count

_WORD = re.compile(r'"([^"]*)"|(\S+)')
Lines = list[tuple[int, list[str]]]
type _Section = tuple[str, list[str], int, Lines]
# In a project file, each of these sections has a *Vertices of its own, with a number for each vertex.
_VERTEX_DATA = ("partition", "vector", "permutation")


def read_pajek(text: str) -> GraphData:
    """Read a Pajek network. Arcs are directed and edges are not. By default, labels name the vertices.

    Raises:
        UnreadableFile: naming the line.
    """
    graph = GraphData(by_label=True, default_weight=1)
    for section, head, line, rows in _select_network(list(_split_sections(text))):
        match section:
            case "vertices":
                if graph.nodes:
                    raise UnreadableFile(f"line {line}: a second *Vertices; only one network is read")
                _add_vertices(graph, head, line, rows)
                continue
            case "arcs" | "arcslist":
                one_way = True
            case "edges" | "edgeslist":
                one_way = False
            case "matrix":
                one_way, rows = True, _add_matrix_arcs(graph, rows, line)
            case _:
                raise UnreadableFile(f"line {line}: unsupported section *{section}")
        for k, words in rows:
            if len(words) < 2:
                raise UnreadableFile(f"line {k}: one vertex, where an edge needs two")
            if section.endswith("list"):
                graph.links += [FileEdge(words[0], other, None, one_way, k) for other in words[1:]]
            else:
                weight = next(iter(_take_numbers(words[2:])), None)
                graph.links.append(FileEdge(words[0], words[1], weight, one_way, k))
    if not graph.nodes:
        raise UnreadableFile("no *Vertices in it")
    return graph


def _select_network(sections: list[_Section]) -> Iterator[_Section]:
    """Yield the sections that hold a network's vertices and edges."""
    is_project = sum(name == "vertices" for name, *_ in sections) > 1
    awaits_numbers = False
    for section in sections:
        name, _, _, rows = section
        is_vertex_data = name in _VERTEX_DATA or (awaits_numbers and name == "vertices")
        if not is_vertex_data and name != "network":
            yield section
        awaits_numbers = is_project and name in _VERTEX_DATA and not rows


def _take_numbers(words: list[str]) -> list[str]:
    """Return the words before the first option for drawing, such as ``c Red``, whose names are letters."""
    return list(takewhile(lambda word: spells_number(word) or not word.isidentifier(), words))


def _split_sections(text: str) -> Iterator[_Section]:
    """Yield each section's name, its header arguments, its line number, and its rows split into words."""
    name = ""
    head = list[str]()
    start = 0
    rows = Lines()
    for k, line in enumerate(text.split("\n"), 1):
        if not line.strip() or line.lstrip().startswith("%"):
            continue
        words = [quoted or unquoted for quoted, unquoted in _WORD.findall(line)]
        if line.lstrip().startswith("*"):
            if name:
                yield name, head, start, rows
            name = words[0][1:].casefold()
            head = words[1:]
            start = k
            rows = []
        elif not name:
            raise UnreadableFile(f"line {k}: {line.strip()[:40]!r} before the first section")
        else:
            rows.append((k, words))
    if name:
        yield name, head, start, rows


def _add_vertices(graph: GraphData, head: list[str], line: int, rows: Lines) -> None:
    """Add the nodes of a Pajek ``*Vertices N`` section to the graph. Any of the N vertices that the section
    does not list are named by their numbers.
    """
    try:
        count = int(head[0])
    except IndexError, ValueError:
        raise UnreadableFile(f"line {line}: *Vertices without their number") from None
    check_node_count(count)
    if len(rows) > count:
        raise UnreadableFile(f"line {line}: {len(rows)} vertices below *Vertices {count}")
    for _, words in rows:
        position = dict(zip("xy", map(parse_cell, _take_numbers(words[2:])), strict=False))
        graph.add_node(words[0], words[1] if len(words) > 1 else None, position)
    for number in map(str, range(1, count + 1) if len(rows) < count else ()):
        if number not in graph.nodes:
            graph.add_node(number)
    if len(graph.nodes) != count:
        raise UnreadableFile(f"line {line}: vertices with numbers beyond *Vertices {count}")


def _add_matrix_arcs(graph: GraphData, rows: Lines, line: int) -> Lines:
    """Convert the nonzero entries of an adjacency matrix to arcs."""
    nodes = list(graph.nodes)
    if len(rows) != len(nodes) or any(len(words) != len(nodes) for _, words in rows):
        raise UnreadableFile(f"line {line}: *Matrix is not {len(nodes)} x {len(nodes)}")
    return [
        (k, [a, b, value])
        for a, (k, words) in zip(nodes, rows, strict=True)
        for b, value in zip(nodes, words, strict=True)
        if value.strip("+-0.eE")
    ]
