"""The program that calls vicinal: its arguments, the code of its scenario, and its threads."""
