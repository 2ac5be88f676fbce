"""Make the runs. The failure is the output of `vicinal simulate pick.toml --explore --json`."""

from clocks import approach

import vicinal

options = {"lockstep": True, "plot": False}
private = {10: {"clock": 1e9}, 2: {"clock": 1e9 + 64}}
problem = {"private": private, "rules": {"rounds": 12}, "expected": 1e9 + 32, "variables": {"rules": "own"}}
vicinal.run([(10, 2)], approach, out="../runs/fields", **problem, **options)

backbone = {"edges": [["A", "B", 4, False], ["B", "C", 6, True]]}
flows = {
    "there": {"source": "A", "target": "C", "family": "log", "w": 10},
    "back": {"source": "B", "target": "A", "family": "log", "w": 10},
    "short": {"source": "B", "target": "C", "family": "log", "w": 10},
    "home": {"source": "B", "target": "A", "family": "log", "w": 10},
}
hub = {"topology": {"links": "hub"}}
environment = {"backbone": backbone, "flows": flows}
vicinal.run(hub, "unicast", environment=environment, out="../runs/one-way", **options)
