"""Test which graph files below a folder can be loaded as communication graphs.

    python docs/checks/graph_files.py FOLDER [--component largest] [--names ids] [--directed false]

The script prints the reason for each rejected file, and the number of readable files per suffix.
"""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from pathlib import Path

from vicinal.interface.errors import Invalid
from vicinal.topologies._files.reading import READERS_BY_SUFFIX
from vicinal.topologies._graph_building import build_graph
from vicinal.topologies.model import FileTopology


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("folder", type=Path)
    parser.add_argument("--component", choices=["all", "largest"], default="all")
    parser.add_argument("--names", choices=["ids", "labels"])
    parser.add_argument("--directed", choices=["true", "false"])
    arguments = parser.parse_args()
    directed = None if arguments.directed is None else arguments.directed == "true"
    files = sorted(path for path in arguments.folder.rglob("*") if path.suffix.lower() in READERS_BY_SUFFIX)
    good, every = Counter(), Counter()
    for path in files:
        suffix = path.suffix.lower()
        every[suffix] += 1
        section = FileTopology(
            file=path.name, component=arguments.component, names=arguments.names, directed=directed
        )
        try:
            build_graph(section, 0, path.parent)
            good[suffix] += 1
        except Invalid as error:
            sys.stdout.write(f"{path.relative_to(arguments.folder)}: {error}\n")
    for suffix, count in sorted(every.items()):
        sys.stdout.write(f"{good[suffix]} of {count} {suffix} files can be read\n")
    return 0 if files else 1


if __name__ == "__main__":
    sys.exit(main())
