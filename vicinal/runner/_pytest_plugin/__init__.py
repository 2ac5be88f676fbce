"""The options and summaries that ``vicinal.runner.pytest_plugin`` adds to pytest."""
