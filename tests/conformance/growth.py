"""Decides whether a series of measurements still grows in its second half."""

from collections.abc import Sequence
from dataclasses import dataclass

# With fewer samples, a quarter is too short to tell its floor from chance.
MIN_SAMPLES = 12


@dataclass(frozen=True)
class Tolerance:
    """The rise that counts as noise: the larger of an amount and a share of the level."""

    amount: float
    share: float = 0.0


@dataclass(frozen=True)
class Trend:
    """The floors of the third and the last quarter of a series, and the rise that is allowed between them."""

    before: float
    after: float
    allowed: float

    @property
    def grows(self) -> bool:
        return self.after - self.before > self.allowed


def floor(samples: Sequence[float]) -> float:
    """Returns the value that nine tenths of the samples reach.

    A leak raises it. A burst of work, and a log that is cut again and again, do not. Unlike the minimum, it does not
    depend on a single sample.
    """
    return sorted(samples)[len(samples) // 10]


def trend(samples: Sequence[float], tolerance: Tolerance) -> Trend:
    """Compares the last two quarters of samples that were taken at equal intervals."""
    if len(samples) < MIN_SAMPLES:
        raise ValueError(f"{len(samples)} samples are too few for a verdict, which needs {MIN_SAMPLES}")
    quarter = len(samples) // 4
    before = floor(samples[-2 * quarter : -quarter])
    after = floor(samples[-quarter:])
    return Trend(before, after, max(tolerance.amount, tolerance.share * before))
