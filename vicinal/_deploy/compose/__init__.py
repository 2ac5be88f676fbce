"""``vicinal compose``: generate a Docker Compose project from a scenario.

``plan`` lists the processes and their configuration, ``services`` turns the plan into Compose services,
``yaml_writer`` writes YAML, ``certificates`` issues TLS certificates, ``project`` writes the files, and
``_cli.compose_command`` is the command line. compose.yaml and mosquitto.conf depend only on the scenario and
options and can be committed. ``secrets/``, ``.env`` and ``runs/`` are local; the first two are regenerated on
every call. ``self_contained`` describes projects that generate their secrets in a container instead.
"""
