"""The program that calls vicinal: its arguments, its code and its threads."""
