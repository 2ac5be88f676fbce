"""The price search, which reaches the equilibrium where best response does not (docs/price-search.md)."""
