"""Read SNDlib's native text format (sndlib.zib.de): nodes, links with capacities, and demands."""

import math
import re
from collections.abc import Iterable

from vicinal._base.spelling import format_count
from vicinal.topologies._files.attributes import parse_cell
from vicinal.topologies._files.graph_data import FileEdge, GraphData, TrafficDemand, UnreadableFile

_SECTION = re.compile(r"^\s*([A-Z_]+)\s*\(\s*$")
_WORD = re.compile(r"[()]|[^\s()]+")


def read_sndlib(text: str) -> GraphData:
    """Read an SNDlib network, ignoring admissible paths and costs.

    Raises:
        UnreadableFile: naming the line.
    """
    graph, section = GraphData(lacks_arrows=True), ""
    capacities, depth = SndlibCapacityReader(), 0
    for k, raw_line in enumerate(text.split("\n"), 1):
        line = raw_line.partition("#")[0].strip()
        if not line or line.startswith("?"):
            continue
        if not section:
            head = _SECTION.match(line)
            if head is None:
                raise UnreadableFile(f"line {k}: {line[:40]!r} is not a section header such as NODES (")
            section = head[1]
        elif line == ")" and not depth:
            section = ""
        elif section == "ADMISSIBLE_PATHS":
            depth += line.count("(") - line.count(")")
        elif section == "NODES":
            graph.add_node(line.split()[0])
        elif section in ("LINKS", "DEMANDS"):
            # Parse one link or one traffic demand. SNDlib writes them in these formats:
            # LINKS: id ( source target ) installed cost cost cost ( {capacity cost}* )
            # DEMANDS: id ( source target ) routing unit, value, longest path
            match _WORD.findall(line):
                case [_, "(", a, b, ")", installed, _, _, _, "(", *modules, ")"] if section == "LINKS":
                    add_link(
                        graph, FileEdge(a, b, capacities.link_capacity([installed], modules[::2]), None, k)
                    )
                case [name, "(", a, b, ")", unit, value, *_] if section == "DEMANDS":
                    graph.demands[name] = parse_demand(a, b, value, unit)
                case _:
                    raise UnreadableFile(f"line {k}: {line[:40]!r} is not a valid line of {section}")
    if section:
        raise UnreadableFile(f"it ends in the middle of {section}")
    capacities.add_notice(graph)
    return graph


def add_link(graph: GraphData, link: FileEdge) -> None:
    """Add a link, whose only attribute is its capacity."""
    graph.add_edge(link, {"capacity": parse_cell(link.capacity.strip())} if link.capacity else {})


def parse_demand(source: str, target: str, value: str, unit: str) -> TrafficDemand:
    """Build the traffic demand between two nodes, parsing its amount and routing unit from text.

    Raises:
        UnreadableFile: if its value is negative, its unit is not positive, or either is not finite.
    """
    try:
        demand = TrafficDemand(source, target, float(value), float(unit))
    except ValueError as error:
        raise UnreadableFile(f"the demand {source} -- {target}: {error}") from None
    if not (0 <= demand.value < math.inf and 0 < demand.unit < math.inf):
        raise UnreadableFile(f"the demand {source} -- {target} is {value}, in units of {unit}")
    return demand


class SndlibCapacityReader:
    """A reader of SNDlib link capacities. It uses a link's installed capacity or, if there is none, the
    smallest capacity that can be bought for the link (a module).

    Most SNDlib networks are design problems and have no installed capacity.
    """

    def __init__(self) -> None:
        self._bought = 0

    def link_capacity(self, installed: Iterable[str], modules: Iterable[str]) -> str | None:
        """Return a link's installed capacity, or else the smallest of the purchasable capacities in
        ``modules``. Return None if it has neither.

        Raises:
            UnreadableFile: if a capacity is not a number.
        """
        try:
            positive_installed = [capacity for capacity in installed if float(capacity) > 0]
            offered = sorted((c for c in modules if float(c) > 0), key=float)
        except ValueError as error:
            raise UnreadableFile(f"a capacity is not a number: {error}") from None
        if not positive_installed and offered:
            self._bought += 1
        return next(iter([*positive_installed, *offered]), None)

    def add_notice(self, sheet: GraphData) -> None:
        """Add a notice to the graph that says how many links have no installed capacity and were given their
        smallest purchasable one.
        """
        if self._bought:
            links = format_count(self._bought, "link")
            sheet.capacity_notes.append(f"no capacity is installed on {links}; the smallest module is used")
