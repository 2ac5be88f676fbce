# The documentation site: `make docs` builds it into site/, with warnings as errors and without the network.
site_name: vicinal
site_description: Resource allocation among self-interested agents, without a coordinator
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
  __pycache__/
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
      - Which mechanism for my problem?: which.md
      - Gallery: gallery.md
      - Glossary: glossary.md
  - Tutorial:
      - tutorial/index.md
      - A first run: tutorial/1-first-run.md
      - A scenario of your own: tutorial/2-scenario.md
      - A utility of your own: tutorial/3-utility.md
      - A mechanism of your own: tutorial/4-mechanism.md
      - A protocol and its test: tutorial/5-protocol.md
  - Mechanisms:
      - mechanism.md
      - Private goods: private-goods.md
      - Public goods: public-goods.md
      - Summaries on a tree: summary.md
      - Units and the price search: price-search.md
      - Learning: learning.md
      - Networks:
          - networks.md
          - Unicast: networks-unicast.md
          - Multicast: networks-multicast.md
          - Linear constraints, public goods: networks-linear.md
      - Two-sided markets: two-sided-markets.md
      - Convex agents: convex.md
      - Households and bills: bills.md
      - Trading post, maxmin: trading.md
      - Fair sharing: fair-sharing.md
      - Consensus: consensus.md
      - Gossip averaging: gossip.md
      - Decisions without money: apex.md
      - Deciding from a file: decide.md
      - APEX with your own optimiser: apex-optimiser.md
      - Games over time: dynamic-games.md
      - Errata: errata.md
      - Reproducing published figures: reproduce.md
  - How to:
      - Run: running.md
      - Run from Python: python.md
      - Check this machine: doctor.md
      - Use macOS or Windows: platforms.md
      - Write scenario files: scenarios.md
      - Use graph files: graphs.md
      - Use tables of agents: tables.md
      - Use prices, profiles and clock times: time-series.md
      - Choose or write utilities: utilities.md
      - Run your own code: own-code.md
      - Add a mechanism: adding-a-mechanism.md
      - Write a protocol: protocol.md
      - Test a protocol: testing.md
      - Check a mechanism: conformance.md
      - Use a broker of your own: brokers.md
      - Use TLS: tls.md
      - Run in containers: docker.md
      - Run over more machines: machines.md
      - Run on Kubernetes: kubernetes.md
      - Inject faults: faults.md
      - Simulate faults in bulk: simulation.md
      - Work in a notebook: notebooks.md
  - Standing networks:
      - Run a standing network: standing.md
      - Try one in containers: standing-demo.md
      - Study a day: standing-study.md
      - Guarantees of standing networks: standing-guarantees.md
      - Mechanisms in standing networks: standing-mechanisms.md
      - Connect Home Assistant: home-assistant.md
  - Analyse:
      - Check a recorded run: check.md
      - Measure gains from deviating: deviate.md
      - Sweep parameters and seeds: sweep.md
      - Compare mechanisms: compare.md
      - Read and export the outcome: outcome.md
      - Plot runs: plot.md
      - Watch a run in a browser: page.md
  - How it works:
      - architecture.md
      - Limits: limits.md
      - Privacy and isolation: privacy.md
      - Queues and floods: backpressure.md
      - Time and memory: project/benchmarks.md
      - Rounds and gains: project/rounds.md
  - Reference:
      - reference/index.md
      - Commands: reference/commands.md
      - Scenario file: reference/scenario.md
      - Running from Python: reference/runner.md
      - Scenarios from Python: reference/topologies.md
      - Protocols: reference/protocols.md
      - Consensus: reference/consensus.md
      - Writing mechanisms: reference/mechanisms.md
      - Contracts and plugins: reference/interface.md
      - Bundled mechanisms: reference/bundled.md
      - Learning and utilities: reference/learning.md
      - Testing: reference/testing.md
      - Transport: reference/broker.md
  - Project:
      - project/readme.md
      - Contributing: project/contributing.md
      - Change log: project/changelog.md
