"""Find the variables that the agents' code mentions, and compare their values between times and processes."""
