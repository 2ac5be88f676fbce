"""Fixtures that provide finished runs of several scenarios to the figure tests."""

from typing import TYPE_CHECKING

import pytest

from vicinal import run

if TYPE_CHECKING:
    from pathlib import Path

KINDS = {
    "private": ("star-9", (), {"lockstep": True}),
    "two-goods": ("bundles-12", (), {"lockstep": True}),
    "public": ("public-tree-31", ("topology.agents=7",), {"lockstep": True}),
    "summary": ("summary-tree-1023", ("topology.agents=127", "record.agents=70"), {"lockstep": True}),
    "network": ("network-microgrid-7", (), {"lockstep": True}),
    "multicast": ("network-multicast-9", ("stopping.tolerance=1e-2",), {"lockstep": True}),
    "consensus": ("consensus-ratio-er-31", ("topology.agents=12",), {"lockstep": True}),
    "exact": ("consensus-minimum-ring-100", ("topology.agents=12",), {"lockstep": True}),
    "counted": ("consensus-tree-path-31", ("topology.agents=7",), {"lockstep": True}),
    "unrecorded": ("consensus-minimum-ring-100", ("topology.agents=5", "record.every=0"), {"lockstep": True}),
    "apart": (
        "consensus-ratio-er-31",
        (
            'topology={generator="path", agents=7}',
            "stopping.tolerance=1e-6",
            'faults.event=[{kind="leave", agents=["a03"], at=0.3}]',
        ),
        {"virtual": True},
    ),
    "directed": ("directed-8", (), {"lockstep": True}),
    "left": (
        "star-9",
        ("recovery.on_down=continue", 'faults.event=[{kind="leave", agents=["a03"], at=0.5}]'),
        {"virtual": True},
    ),
    "free": ("star-9", ("synchrony.mode=free", "topology.agents=5"), {"virtual": True}),
}


@pytest.fixture(scope="session")
def runs(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    """Map each name in ``KINDS`` to the directory of a finished run. A run is executed on first access, and
    tests must not modify it.
    """
    folder = tmp_path_factory.mktemp("figures")

    class Runs(dict):
        def __missing__(self, kind):
            scenario, overrides, options = KINDS[kind]
            run(scenario, overrides=overrides, out=folder / kind, **{"plot": False, **options})
            return self.setdefault(kind, folder / kind)

    return Runs()
