"""``vicinal reproduce``: recompute published results. Mechanisms register the available reproductions."""
