"""An adapter that turns a user's class with value, gradient and curvature bounds into a ``Utility``.

The adapter validates all return values, inverts the gradient numerically, and checks the curvature at every
point that the inversion visits. See docs/guides/utilities.md.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Protocol

import numpy as np

from vicinal.node._user_code.imports import import_object
from vicinal.node._user_code.source_files import format_user_error_location
from vicinal.node.utilities.errors import NotFinite, NotInverted, UtilityError, format_vector
from vicinal.node.utilities.gradient_checker import GradientChecker
from vicinal.node.utilities.inversion import (
    RELATIVE_ROUNDING_ERROR,
    demand_tolerance,
    solve_coupled_demand,
    solve_separable_demand,
)

if TYPE_CHECKING:
    from numpy.typing import ArrayLike

    from vicinal.node.protocol.numbers import Matrix, Vector

# To check a user's gradient, compare it with the change in utility between two allocations that are this far
# apart. Over such a short distance, a correct gradient predicts the change closely.
_PROBE_DISTANCE = 2.0**-6


class UserUtility(Protocol):
    """The interface of a user-defined utility function. Each argument is a fresh float64 array with one entry
    per good.

    Optional members: ``goods`` (K, if the class supports only one number of goods), ``separable`` (False by
    default if K > 1), ``hessian(x)`` of shape (K, K), which saves gradient evaluations, and ``demand(price,
    ridge)``, which gives the starting point of the numerical inversion.
    """

    @property
    def curvature(self) -> tuple[ArrayLike, ArrayLike]:
        """Positive bounds (lowest, highest) on the eigenvalues of the utility's negated Hessian, valid at
        every allocation.

        Each is one number or one per good. If v is separable, they bound -v'' of each good.
        """

    def value(self, x: Vector) -> float:
        """Return the utility of the allocation x, whose entries may be any real numbers."""
        ...

    def gradient(self, x: Vector) -> ArrayLike:
        """Return the marginal utility of each good at the allocation x, accurate to about twelve digits."""
        ...


# An absolute tolerance is too coarse for computing demand at small prices. The solver therefore uses a
# relative tolerance if the magnitude of the prices and marginal utilities is below this.
_SMALL_PRICE = 1e-3
# Below this magnitude it keeps the absolute tolerance, because squaring such numbers would underflow.
_NO_PRICE = 1e-100


class Custom:
    """A ``Utility`` that wraps and validates a user's class.

    The class needs ``value(x)``, which returns a number, ``gradient(x)``, which returns K numbers to about
    twelve digits, and ``curvature``. That is a pair (lowest, highest) of bounds on the eigenvalues of minus
    the Hessian for every x; each is a number, or an array with one number per good. These members are
    optional:

    - ``separable``: True if the utility is a sum of functions of one good each.
    - ``hessian(x)``: a K x K matrix, which saves evaluations where goods depend on each other.
    - ``demand(price, ridge)``: the start of the numerical search for the demand. An exact value avoids the
      search.
    - ``goods``: K, if only one number of goods makes sense.

    ``x``, ``price`` and ``ridge`` are fresh float64 arrays of shape (K,), and so are parameters that are
    drawn or are lists of numbers. Other parameters arrive as in the file. ``vicinal.run`` also accepts
    instances of a dataclass in ``utilities``, as a dict by agent.

    Args:
        user: an instance of the user's class.
        goods: the number of goods K, at least 1.
        name: the class name for error messages.

    Raises:
        ValueError: if a required member is missing or invalid.
    """

    def __init__(self, user: UserUtility, goods: int, name: str) -> None:
        for method in ("value", "gradient"):
            if not callable(getattr(user, method, None)):
                raise ValueError(f"{name}: has no method {method}; expected value, gradient and curvature")
        if (declared_goods := getattr(user, "goods", goods)) != goods:
            raise ValueError(f"{name}: is a utility of {declared_goods!r} goods, expected {goods}")
        self._user = user
        self.goods = goods
        self._name = name
        self.separable = goods == 1 or bool(getattr(user, "separable", False))
        self.curvature = _read_curvature_bounds(user, goods, self.separable, name)
        self._hessian = self._hessian_of if callable(getattr(user, "hessian", None)) else None
        self._proposes = callable(getattr(user, "demand", None))

    @classmethod
    def make(cls, name: str, parameters: Mapping[str, object], goods: int) -> Custom:
        """Import ``module:Class`` and construct it with these parameters; lists of numbers become arrays.

        Raises:
            ValueError: if that cannot be done, with the cause.
        """
        user_class = import_object(name)
        if not callable(user_class):
            raise ValueError(f"{name}: is {type(user_class).__name__}; expected a class")
        arguments = {key: _list_to_array(value) for key, value in parameters.items()}
        try:
            user = user_class(**arguments)
        except Exception as error:
            # The user's constructor may raise any exception; report it as the cause.
            raise ValueError(
                f"{name}: {type(error).__name__}: {error}{format_user_error_location(error)}; "
                "expected a class that accepts the "
                f"arguments {', '.join(parameters) or '(none)'}"
            ) from error
        return cls(user, goods, name)

    def value(self, x: Vector) -> float:
        """Return the utility of the allocation x, as computed by the user's class.

        Raises:
            NotFinite: if the value is not a finite number.
        """
        value = np.asarray(self._call_user_method("value", x.copy()), dtype=np.float64)
        if value.size != 1 or not np.isfinite(value).all():
            raise NotFinite(f"{self._name}: value({format_vector(x)}) is {value}; expected a finite number")
        return float(value.reshape(()))

    def gradient(self, x: Vector) -> Vector:
        """Return the marginal utility of each good at the allocation x, as computed by the user's class.

        Raises:
            NotFinite: naming the good, if it is not K finite numbers.
        """
        return self._validate_vector("gradient", self._call_user_method("gradient", x.copy()), x)

    def demand(self, price: Vector, ridge: Vector | float = 0.0) -> Vector:
        """Solve numerically for the allocation that the agent prefers at this price.

        This is the x with grad v(x) - ridge x = price for the utility v. The residual is at most 1e-12 (1 +
        |price|), or the rounding error if that is larger.

        Raises:
            CurvatureLeft: if the declared bounds do not hold where the gradient is evaluated.
            NotFinite: if the utility gives no finite numbers there.
            NotInverted: if the gradient cannot be inverted so exactly.
        """
        ridge = np.broadcast_to(np.asarray(ridge, dtype=np.float64), (self.goods,))
        checker = GradientChecker(self.gradient, self.curvature, self.separable)
        start, accuracy = self._initial_demand_guess(price, ridge), demand_tolerance(price)
        lowest, highest = self.curvature
        tolerance, noise = accuracy, 0.0
        if np.abs(price).max() < _SMALL_PRICE:
            # If both prices and marginal utilities are small, scale the solver's tolerance by their
            # magnitude. The default tolerance does not shrink with small prices, so it would be too coarse.
            size = float((np.abs(price) + np.abs(self.gradient(start)) + lowest * np.abs(start)).max())
            if _NO_PRICE < size < _SMALL_PRICE:
                tolerance, noise = accuracy * size, float(accuracy.max())
        if self.separable:
            x = solve_separable_demand(
                checker.gradient, price, ridge, self.curvature, start, tolerance, noise
            )
        else:
            bounds = float(lowest[0]), float(highest[0])
            x = solve_coupled_demand(
                checker.gradient, price, ridge, bounds, start, tolerance, noise, hessian=self._hessian
            )
        g = checker.probe_around(x)
        # Check that the computed demand satisfies the first-order condition. This catches a utility that
        # wrongly claims to be a sum over single goods.
        residual = g - ridge * x - price
        rounding = RELATIVE_ROUNDING_ERROR * (np.abs(g) + np.abs(price) + (highest + ridge) * np.abs(x).sum())
        allowed = np.maximum(accuracy, rounding)
        if not (np.abs(residual) <= allowed).all():
            raise NotInverted(price, x, residual, allowed)
        return x

    def probe(self) -> None:
        """Evaluate the utility at and near 0 to find obvious errors before a run.

        For concave v, v(y) - v(x) lies between grad v(y).(y-x) and grad v(x).(y-x).

        Raises:
            UtilityError: if the utility violates its interface.
        """
        x = np.zeros(self.goods)
        g = GradientChecker(self.gradient, self.curvature, self.separable).probe_around(x)
        value = self.value(x)
        for k in range(self.goods):
            for step in (_PROBE_DISTANCE, -_PROBE_DISTANCE):
                y = x.copy()
                y[k] = step
                rise = self.value(y) - value
                min_rise = self.gradient(y)[k] * step
                max_rise = g[k] * step
                slack = RELATIVE_ROUNDING_ERROR * (1.0 + 2.0 * abs(value) + abs(min_rise) + abs(max_rise))
                if not min_rise - slack <= rise <= max_rise + slack:
                    raise UtilityError(
                        f"{self._name}: good {k}: value and gradient disagree: "
                        f"from {format_vector(x)} to {format_vector(y)} "
                        f"the value rises by {rise:.9g}; expected {min_rise:.9g} to {max_rise:.9g}, "
                        "by the gradient"
                    )
        if self._hessian is not None:
            self._hessian(x)
        self.demand(g)

    def _initial_demand_guess(self, price: Vector, ridge: Vector) -> Vector:
        """Return the initial guess for solving for the demand: the result of the user's ``demand`` method if
        there is one, otherwise 0.
        """
        if not self._proposes:
            return np.zeros(self.goods)
        return self._validate_vector(
            "demand", self._call_user_method("demand", price.copy(), ridge.copy()), price
        )

    def _hessian_of(self, x: Vector) -> Matrix:
        h = np.array(self._call_user_method("hessian", x.copy()), dtype=np.float64)
        if h.size != self.goods**2 or not np.isfinite(h).all():
            raise NotFinite(
                f"{self._name}: hessian({format_vector(x)}) is {h.tolist()}; "
                f"expected {self.goods} x {self.goods} finite numbers"
            )
        h = h.reshape(self.goods, self.goods)
        return np.asarray(0.5 * (h + h.T))

    def _call_user_method(self, method: str, *arguments: Vector) -> object:
        # Suppress NumPy's warnings, because callers detect overflow from the result.
        with np.errstate(all="ignore"):
            return getattr(self._user, method)(*arguments)

    def _validate_vector(self, method: str, result: object, argument: Vector) -> Vector:
        """Validate the result of a user's method and copy it to a float64 array with one entry per good."""
        v = np.array(result, dtype=np.float64)
        if v.size != self.goods or v.ndim > 1:
            raise NotFinite(
                f"{self._name}: {method}({format_vector(argument)}) has shape {v.shape}; "
                f"expected ({self.goods},)"
            )
        v = v.reshape(self.goods)
        if not np.isfinite(v).all():
            k = int(np.argmin(np.isfinite(v)))
            raise NotFinite(
                f"{self._name}: good {k}: {method}({format_vector(argument)}) is {v[k]}; "
                "expected a finite number"
            )
        return v


def _read_curvature_bounds(
    user: UserUtility, goods: int, separable: bool, name: str
) -> tuple[Vector, Vector]:
    declared = getattr(user, "curvature", None)
    try:
        low, high = (np.asarray(bound, dtype=np.float64) for bound in declared)  # type: ignore[union-attr]
        lowest, highest = (np.array(np.broadcast_to(bound, (goods,))) for bound in (low, high))
    except TypeError, ValueError:
        raise ValueError(
            f"{name}: curvature is {declared!r}; expected a pair (lowest, highest) of numbers, or of arrays "
            f"of shape ({goods},)"
        ) from None
    if not (np.isfinite(highest).all() and (lowest > 0).all() and (lowest <= highest).all()):
        raise ValueError(f"{name}: curvature is {declared!r}; expected 0 < lowest <= highest < inf")
    if not separable:
        lowest[:], highest[:] = lowest.min(), highest.max()
    return lowest, highest


def _list_to_array(value: object) -> object:
    """Convert a list of numbers to an array, and return any other value unchanged."""
    if not isinstance(value, list | tuple) or not value:
        return value
    plain = all(isinstance(item, int | float) and not isinstance(item, bool) for item in value)
    return np.array(value, dtype=np.float64) if plain else value
