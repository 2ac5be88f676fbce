"""``vicinal deploy``: generate Kubernetes manifests with the same processes and secrets as ``compose``."""
