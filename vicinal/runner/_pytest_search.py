"""The pytest options that give every ``explore`` another seed or more time, for example in a nightly job."""

from __future__ import annotations

import argparse
import math
import secrets
from dataclasses import replace
from typing import Any

import pytest

from vicinal.runner._agents.search_defaults import SEARCH_DEFAULTS

_RANDOM_SEEDS = 10**9  # so many that two nights share no seed
_WORKER_KEY = "vicinal_seed"


def add_search_options(group: pytest.OptionGroup) -> None:
    """Add the options to pytest's command line."""
    group.addoption(
        "--vicinal-seed",
        type=_parse_seed,
        metavar="N",
        help="the seed of each explore that sets none: a whole number, or random",
    )
    group.addoption(
        "--vicinal-seconds",
        type=_parse_seconds,
        metavar="S",
        help="the time of each explore that sets none; it then goes on with further seeds",
    )


def _parse_seed(text: str) -> int:
    if text == "random":
        return secrets.randbelow(_RANDOM_SEEDS)
    try:
        return int(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"got {text!r}; expected a whole number, or random") from None


def _parse_seconds(text: str) -> float:
    try:
        seconds = float(text)
    except ValueError:
        seconds = math.nan
    if not 0 < seconds < math.inf:
        raise argparse.ArgumentTypeError(f"got {text!r}; expected a number of seconds > 0")
    return seconds


def apply_search_options(config: pytest.Config) -> None:
    """Make the options the defaults of ``explore`` until the session ends."""
    # A worker of pytest-xdist parses the command line again, and would draw another random seed.
    seed = getattr(config, "workerinput", {}).get(_WORKER_KEY, config.getoption("vicinal_seed", None))
    seconds = config.getoption("vicinal_seconds", None)
    if seed is None and seconds is None:
        return
    before = replace(SEARCH_DEFAULTS)
    config.add_cleanup(lambda: _set_defaults(before.seed, before.seconds))
    _set_defaults(before.seed if seed is None else seed, seconds)
    config.pluginmanager.register(_SearchHooks())


def _set_defaults(seed: int, seconds: float | None) -> None:
    SEARCH_DEFAULTS.seed = seed
    SEARCH_DEFAULTS.seconds = seconds


class _SearchHooks:
    def pytest_report_header(self) -> str:
        header = f"vicinal: --vicinal-seed {SEARCH_DEFAULTS.seed}"
        if SEARCH_DEFAULTS.seconds is not None:
            header += f" --vicinal-seconds {SEARCH_DEFAULTS.seconds:g}"
        return header

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node: Any) -> None:
        node.workerinput[_WORKER_KEY] = SEARCH_DEFAULTS.seed
