"""The gate must never report a pass for something that did not run."""

import unittest
from pathlib import Path
from unittest import mock

from gate import prerequisites
from gate.areas import selects_simulation
from gate.builds import BuildError, declare
from gate.cases import judge
from gate.commands import Finished, shell
from gate.report import Item, Outcome, Report, Result
from gate.rust_tests import junit_results, libtest_results, record

PASSED, FAILED, NOT_RUN = Outcome.PASSED, Outcome.FAILED, Outcome.NOT_RUN
MIRROR = declare("drave::nodes", "mirrors::copies", None)
QUEUE = declare("drave::nodes", "queues::delivers", "slow, needs Kafka broker, kcat")


def outcomes(tests, results, skips="", status=0):
    report = Report()
    record(tests, results, skips, Finished(status, "", 0), report)
    return [result.outcome for result in report.results]


class Declarations(unittest.TestCase):
    def test_the_reason_gives_tier_prerequisites_and_weight(self):
        self.assertEqual((QUEUE.area, QUEUE.is_plain, QUEUE.weight), ("queues", False, 3))
        self.assertEqual(QUEUE.needs, ("Kafka broker", "kcat"))
        self.assertTrue(declare("drave::nodes", "cli::lists", "needs kcat").is_plain)

    def test_an_unknown_reason_is_refused(self):
        for reason in ["", "flaky", "needs luck", "slow needs kcat"]:
            self.assertRaises(BuildError, declare, "drave::nodes", "cli::lists", reason)

    def test_the_previous_release_does_not_pass_for_all_earlier_ones(self):
        with mock.patch.dict("os.environ", DRAVE_RELEASED="previous"):
            prerequisites.PROVIDERS["previous release"]()
            self.assertRaises(prerequisites.Missing, prerequisites.PROVIDERS["earlier releases"])
        with mock.patch.dict("os.environ", DRAVE_RELEASED=":".join(prerequisites.RELEASES)):
            prerequisites.PROVIDERS["earlier releases"]()

    def test_a_test_outside_all_areas_is_refused(self):
        self.assertRaises(BuildError, declare, "drave::nodes", "elsewhere::lists", None)
        self.assertRaises(BuildError, declare, "drave-new", "tests::works", None)

    def test_the_simulation_is_built_only_if_one_of_its_tests_may_be_selected(self):
        seed = "seeds::table::queues::fifo::seed_0"
        for areas, only, expected in [
            (["queues"], [], True),
            (["replication"], [], True),
            (["lint", "cli"], [], False),
            (["queues"], [QUEUE.name], False),
            (["queues"], [QUEUE.name, seed], True),
        ]:
            self.assertEqual(selects_simulation(areas, only, {QUEUE.name}), expected, (areas, only))


class Outcomes(unittest.TestCase):
    def test_a_test_without_a_result_has_failed(self):
        self.assertEqual(outcomes([MIRROR, QUEUE], [Result(MIRROR, PASSED)]), [PASSED, FAILED])

    def test_a_runner_that_fails_after_its_last_test_is_no_pass(self):
        self.assertEqual(outcomes([MIRROR], [Result(MIRROR, PASSED)], status=101), [FAILED])

    def test_only_listed_tests_may_skip_and_they_have_not_passed(self):
        listed = declare("drave-storage", Path(".ci/kernel-tests").read_text().splitlines()[-1], None)
        for test, thread, outcome in [
            (listed, listed.name, NOT_RUN),
            (MIRROR, MIRROR.name, FAILED),
            (MIRROR, "?", FAILED),
        ]:
            self.assertEqual(outcomes([test], [Result(test, PASSED)], f"{thread}\tno seccomp\n"), [outcome])

    def test_failures_are_read_from_both_runners(self):
        text = "test mirrors::copies ... ok\n---- queues::delivers stdout ----\nlost\nfailures:\n"
        xml = """<testsuites><testcase classname="drave::nodes" name="mirrors::copies" time="1"/>
            <testcase classname="drave::nodes" name="queues::delivers" time="2"><failure type="lost"/></testcase>
            </testsuites>"""
        for results in libtest_results([MIRROR, QUEUE], text), junit_results([MIRROR, QUEUE], xml):
            self.assertEqual([(it.outcome, it.detail.strip()) for it in results], [(PASSED, ""), (FAILED, "lost")])

    def test_a_program_that_exits_early_has_not_passed_its_remaining_tests(self):
        results = libtest_results([MIRROR, QUEUE], "running 2 tests\ntest mirrors::copies ... ok\n")
        self.assertEqual([it.outcome for it in results], [PASSED, FAILED])

    def test_other_output_in_the_line_of_a_test_does_not_fail_it(self):
        text = "test mirrors::copies ... warning\nok\nfailures:\n    queues::delivers\n\n"
        text += "test result: FAILED. 1 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out\n"
        self.assertEqual([it.outcome for it in libtest_results([MIRROR, QUEUE], text)], [PASSED, FAILED])

    def test_a_missing_prerequisite_is_named_and_fails_if_it_is_required(self):
        for name, is_required, outcome in [("required", True, FAILED), ("optional", False, NOT_RUN)]:
            report = Report()
            provider = mock.Mock(side_effect=prerequisites.Missing("absent", is_required))
            with mock.patch.dict(prerequisites.PROVIDERS, {name: provider}):
                self.assertEqual(prerequisites.runnable([Item("cli", "lists", (name,))], report), [])
            self.assertEqual(len(report.having(outcome)), 1)
            self.assertIn(f"  lists\n    | needs {name}: absent", report.summary())

    def test_an_undecided_case_and_a_corrected_known_fault_fail(self):
        self.assertEqual([judge(status, "", False)[0] for status in range(3)], [PASSED, FAILED, FAILED])
        self.assertEqual([judge(status, "", True)[0] for status in range(3)], [FAILED, Outcome.KNOWN_FAULT, FAILED])

    def test_the_final_command_repeats_only_the_failures(self):
        report = Report([Result(MIRROR, PASSED), Result(QUEUE, FAILED)])
        self.assertEqual(report.repeat_command(), ".ci/run queues --only queues::delivers")

    def test_an_orphan_does_not_hold_up_the_run(self):
        finished = shell("sleep 3600 & echo done; exit 3")
        self.assertEqual((finished.status, finished.output), (3, "done\n"))
