# Run the core of the suite, the tests of the two promises, ruff and mypy.
name: check

on:
  pull_request:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: .ci/apt mosquitto mosquitto-clients
      - run: make check test-promises PYTHON=python INSTALLER=uv
