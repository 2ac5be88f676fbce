"""Notice state outside the agents' own objects, which they have in common only if they run in one process.

Looking must not slow a run down, so a change can be missed. Large variables are only sampled, a change that
lasts one step may fall between two comparisons, and a ``Simulation`` looks only if an agent crashes.
"""
