"""What vicinal adds when a protocol function handles data and models of real size."""
