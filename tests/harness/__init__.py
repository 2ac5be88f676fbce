"""Networks for the tests of the driver, whose agents see ids as those of a mechanism do."""
