"""The command-line interface, with one module or package per command."""
