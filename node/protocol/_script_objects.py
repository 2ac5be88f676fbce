"""The functions and classes that no module holds."""

from __future__ import annotations

from typing import Any

# The globals of the functions that were copied to this process.
copied_namespaces: list[dict[str, Any]] = []
