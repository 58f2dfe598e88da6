"""The ageing run must fail on a leak, and on nothing else."""

import unittest

from ageing.plateau import keeps_growing


class Plateau(unittest.TestCase):
    def test_steady_growth_is_found_also_under_a_sawtooth(self):
        self.assertTrue(keeps_growing([0, 4, 8, 12, 16, 20, 24, 28, 32], 10))
        self.assertTrue(keeps_growing([0, 90, 8, 12, 90, 20, 24, 90, 32], 10))

    def test_a_step_a_sawtooth_and_a_warm_up_are_no_growth(self):
        for values in [[0] * 5 + [90] * 4, [0, 40, 80] * 3, [0, 40, 60, 70, 75, 77, 78, 78, 78]]:
            self.assertFalse(keeps_growing(values, 10), values)
