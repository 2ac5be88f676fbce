"""Tables with one row for each agent."""
