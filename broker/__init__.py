if __name__ == "broker":  # the name that it had before there was `vicinal`
    from vicinal._compat.unprefixed import stand_in

    stand_in(__name__)
