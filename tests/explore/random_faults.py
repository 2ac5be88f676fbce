"""Draw a small network, and faults that end."""

import networkx as nx


def draw_graph(draw):
    return draw.choice([nx.complete_graph, nx.path_graph, nx.cycle_graph, nx.star_graph])(draw.randint(3, 5))


def draw_faults(draw, graph, seconds):
    """Return some restarts, pauses and cuts within these seconds, and the time at which the last ends."""
    events, end = [], 0
    for _ in range(draw.randint(1, 4)):
        at = draw.uniform(1, 0.7 * seconds)
        lasts = draw.uniform(0.01, 0.3 * seconds)
        agents = [draw.choice(list(graph))]
        link = list(draw.choice(list(graph.edges)))
        crash = {"kind": "crash", "agents": agents, "down": lasts}
        pause = {"kind": "pause", "agents": agents, "lasts": lasts}
        cut = {"kind": "cut", "links": [link, link[::-1]], "lasts": lasts}
        events.append({"at": at} | draw.choice([crash, crash, pause, cut]))
        end = max(end, at + lasts)
    return events, end
