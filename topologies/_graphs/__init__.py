"""Graph generators and graph drawing."""
