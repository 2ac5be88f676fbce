from vicinal._compat.unprefixed import stand_in

stand_in(__name__)
