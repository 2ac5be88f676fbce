"""Section 5 of the thesis' chapter 6, solved and played again."""
