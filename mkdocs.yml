# The documentation site: `make docs` builds it into site/, with warnings as errors and without the network.
site_name: vicinal
site_description: Write a distributed algorithm as one Python function, find the crash or lost message that breaks it, and run it on a real network
docs_dir: docs
site_dir: site
# Link to .html files, so the site can be read from a folder as well as from a server.
use_directory_urls: false

theme:
  name: material
  font: false                       # use system fonts, so that nothing is downloaded
  logo: assets/mark.svg
  favicon: assets/mark.svg
  features:
    - navigation.tabs
    - navigation.indexes
    - navigation.top
    - navigation.footer
    - toc.follow
    - content.code.copy
    - search.suggest
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: custom
      accent: custom
      toggle: {icon: material/weather-night, name: Dark}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: custom
      accent: custom
      toggle: {icon: material/weather-sunny, name: Light}

extra_css:
  - assets/site.css
extra:
  generator: false
  polyfills: [assets/iframe-worker.js]  # a local copy; the `offline` plugin would download one

hooks:
  - docs/generate/hooks.py

# Do not copy scripts into the site. The hooks generate a listing for each linked script.
exclude_docs: |
  *.py
  /generate/
  __pycache__/
  !/source/.github/
not_in_nav: |
  /source/

plugins:
  - search:
      # Split synchrony.step_timeout at the dot. docs/generate/search_words.py adds the words around _.
      separator: '[\s\-.,:=/"`()\[\]]+'
  - offline                         # search works from the file system, too
  - mkdocstrings:
      handlers:
        python:
          paths: [.]
          options:
            docstring_style: google
            # A table would mark the keywords behind **options, and entries such as "a, b", as required.
            docstring_section_style: list
            docstring_options:
              warn_unknown_params: false
              warn_missing_types: false
            heading_level: 2
            members_order: source
            merge_init_into_class: true
            separate_signature: true
            show_bases: false
            show_root_heading: true
            show_root_full_path: true
            show_signature_annotations: true
            show_source: false
            show_symbol_type_heading: true
            show_symbol_type_toc: true
            summary: false

markdown_extensions:
  - admonition
  - attr_list
  - md_in_html
  - tables
  - toc:
      permalink: true
  - pymdownx.betterem:
      smart_enable: all             # x_i and x* are variable names, not emphasis
  - pymdownx.details
  - pymdownx.highlight:
      use_pygments: true
      pygments_lang_class: true
  - pymdownx.superfences

validation:
  nav:
    omitted_files: warn
    not_found: warn
    absolute_links: warn
  links:
    not_found: warn
    anchors: warn
    absolute_links: warn
    unrecognized_links: warn

# The first three tabs are the books of the manual. A page index.md stands for its section, so each has its own.
nav:
  - Manual:
      - index.md
      - Start:
          - Install: install.md
          - Run a network: guides/running.md
          - Read, plot and watch a run: guides/watch.md
          - Run in containers with Docker Compose: operation/docker.md
          - Test an async protocol: guides/async-agents.md
      - Examples:
          - examples/index.md
      - Recipes: recipes.md
      - What becomes of your data: reference/data.md
      - Algorithms in rounds:
          - Debug your algorithm: guides/debug.md
          - Control a plant: guides/plant.md
          - Data sets and large models: guides/large-workloads.md
          - Protocol functions: reference/protocol-functions.md
      - Async protocols:
          - Rules for async agents: guides/async-rules.md
          - Find and debug rare bugs: guides/find-bugs.md
          - Test an existing library: guides/existing-libraries.md
          - Test an MQTT program: guides/mqtt-programs.md
          - The simulated network: reference/exploring.md
      - Your own services:
          - Ship an agent in your own program: guides/connect.md
          - Run a function in rounds: guides/rounds-in-services.md
          - Divide a capacity: guides/divide-a-capacity.md
          - Keep your services running: operation/services.md
          - Give each service its own login: operation/service-logins.md
      - Experiments:
          - Scenario files: guides/scenarios.md
          - Sweep and compare: guides/experiments.md
          - Inject faults: guides/faults.md
          - Check a run: guides/check.md
      - Machines and brokers:
          - Run on several machines: operation/machines.md
          - Use a broker of your own: operation/brokers.md
          - Windows and macOS: operation/systems.md
      - Limits and formats:
          - Limits and privacy: reference/limits.md
          - The run directory and exit codes: reference/run-directory.md
          - Upgrading: upgrading.md
      - Alternatives: design/alternatives.md
  - Mechanisms:
      - Tutorial:
          - tutorial/index.md
      - Which mechanism for my problem?: mechanisms/which.md
      - What the tolerance means: mechanisms/accuracy.md
      - Study and extend:
          - Study a mechanism: guides/study-a-mechanism.md
          - Choose or write utilities: guides/utilities.md
          - Measure gains from deviating: guides/deviate.md
          - Let agents learn only totals: guides/masked-sums.md
          - Add and check a mechanism: guides/adding-a-mechanism.md
      - Bundled mechanisms:
          - Private and public goods: mechanisms/goods.md
          - Networks: mechanisms/networks.md
          - Two-sided markets: mechanisms/two-sided-markets.md
          - Truthful payments: mechanisms/truthful-payments.md
          - Convex agents: mechanisms/convex.md
          - Economic dispatch: mechanisms/dispatch.md
          - Trading post, maxmin: mechanisms/trading.md
          - Fair sharing: mechanisms/fair-sharing.md
          - Consensus and gossip: mechanisms/consensus.md
          - Decisions without money: mechanisms/apex.md
          - Games over time: mechanisms/dynamic-games.md
      - Theory and sources:
          - From the papers to vicinal: mechanisms/papers.md
          - Theory of goods and networks: design/goods-theory.md
          - Errata: design/errata.md
          - Reproducing published figures: design/reproduce.md
  - Applications:
      - Bills and decisions:
          - Schedule and bill shared energy: guides/bills.md
          - Use prices, profiles and clock times: guides/time-series.md
          - Make a group decision: guides/decide.md
      - A shared garage:
          - Run a standing network: operation/standing.md
          - Connect a charger or device: operation/chargers.md
          - Keep it running and settle bills: operation/maintenance.md
  - Reference:
      - reference/index.md
      - Commands: reference/commands.md
      - Scenario file: reference/scenario.md
      - Size limits: reference/sizes.md
      - Attributes of a result: reference/results.md
      - Python:
          - Running from Python: reference/runner.md
          - Scenarios from Python: reference/topologies.md
          - Protocols: reference/protocols.md
          - Async agents: reference/agents.md
          - Consensus: reference/consensus.md
          - Writing mechanisms: reference/mechanisms.md
          - Contracts and plugins: reference/interface.md
          - Bundled mechanisms: reference/bundled.md
          - Learning and utilities: reference/learning.md
          - Testing: reference/testing.md
  - Project:
      - project/readme.md
      - Benchmarks:
          - project/benchmarks.md
          - Speed of runs: project/benchmarks-speed.md
          - Size and memory: project/benchmarks-size.md
          - Data of real size: project/benchmarks-real-data.md
          - Markets and decisions: project/benchmarks-markets.md
          - Speed of async agents: project/benchmarks-async-agents.md
          - Agents for services: project/benchmarks-services.md
          - Finding bugs: project/benchmarks-finding-bugs.md
          - Recovery from faults: project/benchmarks-recovery.md
          - Charging cars: project/benchmarks-charging.md
          - Rounds and gains: project/rounds.md
      - Contributing: project/contributing.md
      - Architecture: design/architecture.md
      - Tests: project/tests.md
      - Old versions: project/old-versions.md
      - Change log: project/changelog.md
