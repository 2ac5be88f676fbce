"""Control studies with a world, in vicinal, in mosaik and in a plain loop."""
