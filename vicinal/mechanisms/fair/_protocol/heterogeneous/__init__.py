"""Fair sharing among agents that differ in their type sets, priors, minimums and valuations."""
