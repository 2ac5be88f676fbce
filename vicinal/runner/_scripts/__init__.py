"""Copy the code of a script or notebook to other processes, as Dask and joblib do."""
