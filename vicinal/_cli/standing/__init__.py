"""The commands for standing networks: ``vicinal network``, ``vicinal agent`` and ``vicinal ledger``."""
