"""Tests of the soak's verdict."""

import unittest
from collections.abc import Callable

from growth import MIN_SAMPLES, Tolerance, Trend, trend

TOLERANCE = Tolerance(2)


def grows(value_at: Callable[[int], float], tolerance: Tolerance = TOLERANCE) -> bool:
    return trend([value_at(index) for index in range(400)], tolerance).grows


class Verdict(unittest.TestCase):
    def test_a_slow_leak_grows(self) -> None:
        self.assertEqual(trend([index // 20 for index in range(400)], TOLERANCE), Trend(10, 15, 2))
        self.assertTrue(grows(lambda index: index // 20))

    def test_filling_up_in_the_first_half_is_no_growth(self) -> None:
        self.assertFalse(grows(lambda index: min(index, 200)))
        self.assertTrue(grows(lambda index: min(index, 300)))

    def test_a_log_that_is_cut_does_not_grow(self) -> None:
        for period in range(2, 101):
            self.assertFalse(grows(self.sawtooth(period), Tolerance(10)), period)

    def test_a_leak_shows_below_a_log_that_is_cut(self) -> None:
        log = self.sawtooth(37)
        self.assertTrue(grows(lambda index: log(index) + index / 5, Tolerance(10)))

    def test_bursts_neither_cause_nor_hide_growth(self) -> None:
        self.assertFalse(grows(lambda index: 1000 if index > 350 else 10))
        self.assertTrue(grows(lambda index: 1000 if 200 < index < 250 else index))

    def test_one_low_sample_hides_no_growth(self) -> None:
        self.assertTrue(grows(lambda index: 0 if index == 390 else index))

    def test_the_larger_tolerance_applies(self) -> None:
        self.assertFalse(grows(lambda index: 1000 + index / 10, Tolerance(2, 0.02)))
        self.assertTrue(grows(lambda index: 100 + index / 10, Tolerance(2, 0.02)))

    def test_a_short_series_gets_no_verdict(self) -> None:
        with self.assertRaisesRegex(ValueError, "too few"):
            trend([1] * (MIN_SAMPLES - 1), TOLERANCE)

    @staticmethod
    def sawtooth(period: int) -> Callable[[int], float]:
        """Returns a series that rises from 0 to 100 again and again."""
        return lambda index: 100 * (index % period) / period
