"""A user's values: how they travel in messages, inputs, results and stores, and keep their types."""
