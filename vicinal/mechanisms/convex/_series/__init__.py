"""Read time series from the files of meters and markets."""
