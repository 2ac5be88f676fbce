"""The receivers of notices, which are warnings that do not affect a verdict."""

from __future__ import annotations

import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable


def log_notice(text: str) -> None:
    """Give a notice as a warning of the logger ``vicinal``."""
    logging.getLogger("vicinal").warning("%s", text)


@dataclass(frozen=True, slots=True)
class NoticeCollector:
    """A ``warn`` callback that collects notices for a run's result, and also passes each to ``forward``."""

    forward: Callable[[str], None]
    notices: list[str]

    def __call__(self, text: str) -> None:
        self.notices.append(text)
        self.forward(text)
