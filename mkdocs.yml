# The documentation site: `make docs` builds it into site/, with warnings as errors and without the network.
site_name: vicinal
site_description: Run agents as async processes that message only their graph neighbours over an MQTT broker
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
  - search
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

nav:
  - Start:
      - index.md
      - Install: install.md
      - Launch a network: guides/running.md
      - Run your own algorithm: guides/your-algorithm.md
      - Run in containers: operation/docker.md
      - Test an async protocol: guides/async-agents.md
  - Examples: examples/index.md
  - Recipes: recipes.md
  - Guides:
      - Algorithms in rounds:
          - Write and test a protocol in rounds: guides/protocol.md
          - Debug your algorithm: guides/debug.md
          - Compare algorithms for a paper: guides/experiments.md
          - Data sets and large models: guides/large-workloads.md
      - Async protocols:
          - Find and debug rare bugs: guides/find-bugs.md
          - Check a replicated store: guides/async-stores.md
          - Test an existing library: guides/existing-libraries.md
          - Test an MQTT program: guides/mqtt-programs.md
      - Describe and run:
          - Write scenario files: guides/scenarios.md
          - Read agents and graphs from files: guides/tables.md
          - Run from Python: guides/python.md
          - Inject faults: guides/faults.md
      - Analyse:
          - Read, plot and watch a run: guides/outcome.md
          - Sweep and compare: guides/sweep.md
          - Check a recorded run: guides/check.md
          - Know what a pass rests on: guides/verdicts.md
      - Machines and brokers:
          - Run on several machines: operation/machines.md
          - Use a broker of your own: operation/brokers.md
          - Check this machine: operation/doctor.md
          - Windows and macOS: operation/systems.md
  - Mechanisms:
      - Tutorial:
          - tutorial/index.md
          - A first run: tutorial/1-first-run.md
          - A scenario of your own: tutorial/2-scenario.md
          - A utility of your own: tutorial/3-utility.md
          - A mechanism of your own: tutorial/4-mechanism.md
          - A protocol and its test: tutorial/5-protocol.md
      - Which mechanism for my problem?: mechanisms/which.md
      - Gallery: mechanisms/gallery.md
      - From the papers to vicinal: mechanisms/papers.md
      - Study and extend:
          - Study a mechanism: guides/study-a-mechanism.md
          - Choose or write utilities: guides/utilities.md
          - Measure gains from deviating: guides/deviate.md
          - Let agents learn only totals: guides/masked-sums.md
          - Add a mechanism: guides/adding-a-mechanism.md
          - Check a mechanism: guides/conformance.md
      - Bundled mechanisms:
          - Private and public goods: mechanisms/goods.md
          - Summaries on a tree: mechanisms/summary.md
          - Networks: mechanisms/networks.md
          - Two-sided markets: mechanisms/two-sided-markets.md
          - Truthful payments: mechanisms/truthful-payments.md
          - Convex agents: mechanisms/convex.md
          - Trading post, maxmin: mechanisms/trading.md
          - Fair sharing: mechanisms/fair-sharing.md
          - Consensus and gossip: mechanisms/consensus.md
          - Decisions without money: mechanisms/apex.md
          - Games over time: mechanisms/dynamic-games.md
  - Bills and decisions:
      - Schedule and bill shared energy: guides/bills.md
      - Use prices, profiles and clock times: guides/time-series.md
      - Make a group decision: guides/decide.md
  - Garage:
      - Run a standing network: operation/standing.md
      - Try one in containers: operation/standing-demo.md
      - Study a day: operation/standing-study.md
      - Connect a charger or device: operation/chargers.md
      - Connect Home Assistant: operation/home-assistant.md
      - Keep it running: operation/maintenance.md
      - Settle the bills: operation/settlement.md
      - How cars are charged: operation/charging.md
      - Network files and inputs: operation/standing-mechanisms.md
  - Reference:
      - reference/index.md
      - Commands: reference/commands.md
      - Scenario file: reference/scenario.md
      - Glossary: reference/glossary.md
      - Limits: reference/limits.md
      - Size limits: reference/sizes.md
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
          - Transport: reference/broker.md
      - Runs:
          - Modes and exit codes: reference/runs.md
          - The run directory: reference/run-directory.md
          - Inputs from Python: reference/python-inputs.md
          - Tables and graph files: reference/table-files.md
          - Faults: reference/faults.md
          - Checks and notices: reference/checks.md
          - Figures and sweeps: reference/figures.md
          - Compose projects: reference/containers.md
          - Machines, brokers and large workloads: reference/deployment.md
          - Data of older versions: reference/older-versions.md
      - Your own agents:
          - Protocol functions: reference/protocol-functions.md
          - Rules for async agents: guides/async-rules.md
          - Running async agents: reference/async-runs.md
          - Searching for bugs: reference/exploring.md
      - Mechanisms:
          - Mechanism and utility classes: reference/own-classes.md
          - The conformance kit: reference/conformance.md
          - Options of deviate: reference/deviate.md
          - False inputs: reference/false-inputs.md
          - Limits of masked sums: reference/masked-sums.md
          - Special cases of the mechanisms: reference/mechanism-limits.md
          - Special cases of the network mechanisms: reference/network-rules.md
          - Devices of convex agents: reference/convex-agents.md
          - Rules and checks of APEX: reference/apex-rules.md
      - Bills and decisions:
          - Price and meter files: reference/series-files.md
          - How bills are computed: reference/bills.md
          - Files and options of decide: reference/decide-files.md
      - Garage:
          - Files and rules of a standing network: reference/standing-networks.md
          - Operating a standing network: reference/standing-operation.md
          - Chargers and devices: reference/chargers.md
          - Formats of a standing network: reference/messages.md
  - Design:
      - design/architecture.md
      - The driver: design/driver.md
      - Alternatives: design/alternatives.md
      - Privacy and isolation: design/privacy.md
      - Guarantees of standing networks: design/standing-guarantees.md
      - Theory of the goods mechanisms: design/goods-theory.md
      - Theory of the network mechanisms: design/network-theory.md
      - Errata: design/errata.md
      - Reproducing published figures: design/reproduce.md
  - Project:
      - project/readme.md
      - Benchmarks:
          - project/benchmarks.md
          - Speed of runs: project/benchmarks-speed.md
          - Size and memory: project/benchmarks-size.md
          - Data of real size: project/benchmarks-real-data.md
          - Markets and decisions: project/benchmarks-markets.md
          - Speed of async agents: project/benchmarks-async-agents.md
          - Finding bugs: project/benchmarks-finding-bugs.md
          - Recovery from faults: project/benchmarks-recovery.md
          - Charging cars: project/benchmarks-charging.md
          - Rounds and gains: project/rounds.md
      - Contributing: project/contributing.md
      - Upgrading: upgrading.md
      - Change log: project/changelog.md
