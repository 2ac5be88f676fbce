"""The vectorised trading post, which runs many agents and links at once. ``block`` is the entry point.

Each function performs the same operations in the same order as its namesake in the parent package, so results
are bit-identical. The reasoning and guarantees are documented there.
"""
