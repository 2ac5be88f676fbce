"""Keep ``from runner import run`` working in a checkout. The runner's code is in vicinal/runner/."""

from vicinal._compat.unprefixed import stand_in

stand_in(__name__)
