"""Store the measurements and costs of a run in Parquet files, and read them back."""
