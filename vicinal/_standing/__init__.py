"""Standing networks: members that stay running and decide again at every interval."""
