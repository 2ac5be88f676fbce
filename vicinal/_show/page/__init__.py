"""``vicinal page``: a web view of a live or finished run.

The page is a passive observer. It reads the run directory and, during the run, subscribes to the agents'
telemetry as a read-only broker user (``vicinal.broker.access.observer_grant``).

``scene`` loads the static data, ``frames`` downsamples the measurements, ``run_follower`` feeds them from the
directory and the broker, ``server`` serves the files in ``static/`` to those whom ``access`` admits, and
``_cli.page_command`` is the command line.
"""
