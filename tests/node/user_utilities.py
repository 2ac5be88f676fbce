"""Examples of user-defined utilities: valid classes, and one class for each kind of error."""

import numpy as np


class PseudoHuber:
    """A valid user-defined utility that is not quadratic, based on the pseudo-Huber function.

    It is sigma x - low x^2/2 - gap w^2 (sqrt(1 + u^2) - 1), where u = (x - m)/w.

    Its curvature lies in (low, low + gap].
    """

    separable = True

    def __init__(self, sigma, low=0.5, gap=2.0, m=0.0, w=1.0):
        self.sigma, self.low, self.gap, self.m, self.w = sigma, low, gap, m, w
        self.curvature = (low, low + gap)

    def value(self, x):
        u = (x - self.m) / self.w
        bend = self.w**2 * u**2 / (np.sqrt(1 + u**2) + 1)
        return np.sum(self.sigma * x - self.low * x**2 / 2 - self.gap * bend)

    def gradient(self, x):
        u = (x - self.m) / self.w
        return self.sigma - self.low * x - self.gap * self.w * u / np.sqrt(1 + u**2)


class Hinting(PseudoHuber):
    """A ``PseudoHuber`` utility whose ``demand`` is inexact and only gives the solver a starting point."""

    def demand(self, price, ridge):
        return (self.sigma - price) / (self.low + self.gap / 2 + ridge)


class Coupled:
    """A valid user-defined utility in which the marginal value of each good depends on the other goods.

    It is sigma.x - |x|^2/4 - log(sum of cosh(r.x) over rows r).

    The eigenvalues of -Hess of the second term lie within [0, the largest |r|^2].
    """

    def __init__(self, sigma, rows=((1.0, 0.5), (-0.5, 1.2))):
        self.sigma, self.rows = np.asarray(sigma), np.asarray(rows)
        self.curvature = (0.5, 0.5 + float((self.rows**2).sum(axis=1).max()))

    def value(self, x):
        along = np.abs(self.rows @ x)
        top = along.max()
        terms = np.exp(along - top) + np.exp(-along - top)
        return self.sigma @ x - x @ x / 4 - (top + np.log(terms.sum() / 2))

    def gradient(self, x):
        along = self.rows @ x
        top = np.abs(along).max()
        up, down = np.exp(along - top), np.exp(-along - top)
        return self.sigma - x / 2 - ((up - down) @ self.rows) / (up + down).sum()


class CoupledWithHessian(Coupled):
    def hessian(self, x):
        along = self.rows @ x
        top = np.abs(along).max()
        up, down = np.exp(along - top), np.exp(-along - top)
        total = (up + down).sum()
        mean = ((up - down) @ self.rows) / total
        return -np.eye(2) / 2 - (self.rows.T * ((up + down) / total)) @ self.rows + np.outer(mean, mean)


class WrongHessian(Coupled):
    """A utility with a wrong Hessian, which may slow the solver down but must not change its result."""

    def hessian(self, x):
        return np.array([[-3.0, 2.0], [2.0, -3.0]])


class Broken:
    """A utility that violates its declared curvature bounds, [0.5, 2]. For amounts above the parameter
    ``edge``, its curvature jumps to the parameter ``beyond``.
    """

    curvature = (0.5, 2.0)

    def __init__(self, sigma=6.0, edge=3.0, beyond=5.0):
        self.sigma, self.edge, self.beyond = float(np.sum(sigma)), edge, beyond

    def value(self, x):
        past = np.maximum(x - self.edge, 0.0)
        return float(np.sum(self.sigma * x - x**2 / 2 - (self.beyond - 1) * past**2 / 2))

    def gradient(self, x):
        return self.sigma - x - (self.beyond - 1) * np.maximum(x - self.edge, 0.0)


class NotANumber(Broken):
    """A utility whose gradient is NaN for x > edge, like a logarithm outside its domain."""

    def gradient(self, x):
        return np.where(x > self.edge, np.nan, self.sigma - x)


class Kinked(Broken):
    """A utility whose gradient drops by ``beyond`` at x = edge."""

    def gradient(self, x):
        return self.sigma - x - np.where(x >= self.edge, self.beyond, 0.0)


class Noisy(Broken):
    """A utility whose gradient has pseudo-random noise in the seventh digit."""

    def gradient(self, x):
        return (self.sigma - x) * (1 + 1e-7 * np.sin(1e9 * x))


class BrokenPair:
    """A utility of two goods that can violate its declared curvature bounds, because the goods interact where
    x_0 + x_1 > 2 * edge.

    Along each axis the curvature is then 1 + press, along the diagonal 1 + 2 press; [0.5, 2] is declared.
    """

    goods = 2
    curvature = (0.5, 2.0)

    def __init__(self, sigma=6.0, edge=3.0, press=0.8):
        self.sigma, self.edge, self.press = np.asarray(sigma), edge, press

    def past(self, x):
        return max(float(x.sum()) - 2 * self.edge, 0.0)

    def value(self, x):
        return float(np.sum(self.sigma * x) - x @ x / 2 - self.press * self.past(x) ** 2 / 2)

    def gradient(self, x):
        return self.sigma - x - self.press * self.past(x)


class BrokenPairKnown(BrokenPair):
    """A ``BrokenPair`` utility that computes its demand in closed form. The formula holds for amounts at
    which the two goods interact.
    """

    def demand(self, price, ridge):
        total = (2 * self.sigma - price.sum() + 4 * self.press * self.edge) / (1 + 2 * self.press)
        return self.sigma - price - self.press * (total - 2 * self.edge)


class FalselySeparable(Coupled):
    separable = True


class Reusing(PseudoHuber):
    """A utility that reuses its output array and overwrites its argument."""

    def __init__(self, sigma):
        super().__init__(sigma)
        self._out = np.zeros(1)

    def gradient(self, x):
        self._out[:] = super().gradient(x)
        x[:] = 1e9
        return self._out


class WrongSign(PseudoHuber):
    def gradient(self, x):
        return -super().gradient(x)


class HalfGradient(PseudoHuber):
    def __init__(self, sigma):
        super().__init__(sigma)
        self.curvature = (self.low / 2, (self.low + self.gap) / 2)

    def gradient(self, x):
        return 0.5 * super().gradient(x)


class WrongShape(PseudoHuber):
    def gradient(self, x):
        return np.zeros((2, 2))


class NoBounds:
    def value(self, x):
        return 0.0

    def gradient(self, x):
        return x


class Upside(PseudoHuber):
    def __init__(self):
        super().__init__(1.0)
        self.curvature = (2.0, 1.0)


class Clumsy:
    def __init__(self, weight):
        raise RuntimeError(f"a weight of {weight} is too much")
