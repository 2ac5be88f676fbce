"""The figures of the thesis' chapter 5 on fair allocation, played again."""
