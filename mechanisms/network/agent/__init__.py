"""The distributed protocol of the network mechanisms, which replaces the coordinator of the papers."""
