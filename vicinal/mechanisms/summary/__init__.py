"""The summary mechanism, which relays sums of demands along a spanning tree (docs/mechanisms/goods.md)."""

FAMILIES = {"summary": "mechanism:TreeSummary"}
