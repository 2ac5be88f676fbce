"""Write an amount for people, in the terminal, in notebooks, on the page and in figures.

Errors and tolerances are no amounts, and keep their exponents. JSON and exports are not rounded at all.
"""

_MAX_PLAIN = 1e15  # a float holds every digit before the point up to here
_NOISE_SHARE = 1e-6  # the default tolerance
# An idle agent and a small one look alike beside a large one. This arbitrary size tells them apart.
_MAX_IDLE_AMOUNT = 1e-6


def format_amount(number: float, digits: int = 6) -> str:
    """Return so many significant digits, or all digits before the point: 16210, and not 1.621e+04."""
    text = f"{number:z.{digits}g}"
    return f"{number:.0f}" if "e+" in text and abs(number) < _MAX_PLAIN else text


def format_cell(number: float, digits: int = 6) -> str:
    """Return an amount for a table, which also keeps its hundredths."""
    if 1 <= abs(number) < _MAX_PLAIN:
        digits = max(digits, len(str(int(abs(number)))) + 2)
    return format_amount(number, digits)


def format_decimals(number: float, decimals: int) -> str:
    """Return an amount with the decimals of its column, or with two digits if those would show fewer."""
    if not abs(number) < _MAX_PLAIN:
        return format_amount(number)
    two_digits = format_amount(number, 2)
    is_cut = abs(number) < 10 ** (1 - decimals) and float(two_digits) != round(number, decimals)
    return two_digits if is_cut else f"{number:z.{decimals}f}"


def zero_noise(number: float, scale: float, own_size: float = 0.0) -> float:
    """Return 0 for a solver's noise, and else the number. Half a hundredth or more never counts as noise.

    Args:
        scale: the largest amount of this kind, over all agents.
        own_size: the largest amount of this kind that belongs to the same agent.
    """
    noise = min(_NOISE_SHARE * scale, max(_NOISE_SHARE * own_size, _MAX_IDLE_AMOUNT), 0.005)
    return 0.0 if abs(number) < noise else number
