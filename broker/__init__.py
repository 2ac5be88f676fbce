if __name__ == "broker":  # imported under its old name, without the `vicinal.` prefix
    from vicinal._compat.unprefixed import stand_in

    stand_in(__name__)
