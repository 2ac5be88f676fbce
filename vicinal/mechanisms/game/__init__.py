"""The best-response loop and result types shared by mechanisms that play a repeated game."""
