# Run the demo and the tests of tests/systems from an installed package, on each kind of machine.
name: systems

on:
  push:
  pull_request:

permissions:
  contents: read

jobs:
  installed:
    strategy:
      fail-fast: false
      matrix:
        system: [ubuntu-latest, macos-latest, windows-latest]
        python: ["3.14", "3.15"]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: ${{ matrix.python }}
      # Not editable, because a clone on Windows may lack the symbolic links in vicinal/.
      - run: python -m pip install ".[plot,page,compose]" pytest
      - run: python -m pip install ".[check]"
        if: matrix.python == '3.14'  # cvxpy cannot be installed on 3.15
      - run: vicinal doctor
      - run: vicinal run transformer-8
      # Not `python -m pytest`, which would import the checkout instead of the installed package.
      - run: pytest tests/systems
