"""The README's tests get no privilege, tool or variable from the gate."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from gate import rust_tests
from gate.builds import Build, declare
from gate.ordinary_user import BASE_TOOLS, NOBODY, OrdinaryUser, choose_identity, ordinary_user
from gate.report import Outcome, Report, Result


def run(user: OrdinaryUser, script: str, **variables: str) -> str:
    environment = {"PATH": os.environ["PATH"], **variables}
    return subprocess.check_output([*user.runner, "sh", "-ec", script], env=environment, text=True).strip()


class Runner(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory(dir="/tmp")
        self.addCleanup(folder.cleanup)
        self.checkout = Path(folder.name)
        self.checkout.chmod(0o755)
        self.file = self.checkout / "Cargo.toml"
        self.file.write_text("readable")
        self.file.chmod(0o644)

    def test_only_the_variables_of_the_harness_are_passed_on(self) -> None:
        with ordinary_user((self.file,), self.checkout) as user:
            script = 'echo "${RUST_LOG-unset},${RUST_BACKTRACE-unset},$PROPTEST_RNG_SEED"'
            self.assertEqual(run(user, script, RUST_LOG="warn", PROPTEST_RNG_SEED="1 2"), "unset,unset,1 2")

    def test_only_the_base_tools_are_on_the_path(self) -> None:
        with ordinary_user((self.file,), self.checkout) as user:
            self.assertEqual(sorted(run(user, 'cd "$PATH"; echo *').split()), sorted(BASE_TOOLS))

    def test_the_limit_of_open_files_is_that_of_a_login(self) -> None:
        with ordinary_user((self.file,), self.checkout) as user:
            self.assertEqual(run(user, "ulimit -Sn"), "1024")

    def test_tests_can_write_their_skips_and_programs(self) -> None:
        with ordinary_user((self.file,), self.checkout) as user:
            run(user, f'echo skipped >>"$DRAVE_SKIPS"; touch {self.checkout}/tmp/program')
            self.assertEqual(user.skips.read_text(), "skipped\n")
        self.assertEqual((self.checkout / "tmp").stat().st_uid, os.geteuid())

    @unittest.skipIf(os.geteuid(), "only root has privileges to drop")
    def test_root_drops_its_privileges_and_leaves_a_private_checkout_private(self) -> None:
        for mode, uid in [(0o755, NOBODY), (0o700, 0)]:
            self.checkout.chmod(mode)
            with ordinary_user((self.file,), self.checkout) as user:
                status = run(user, "cat /proc/self/status")
                self.assertIn(f"Uid:\t{uid}\t{uid}\t", status)
                self.assertRegex(status, r"CapPrm:\t0+\n")
                self.assertEqual(run(user, f"cat {self.file}"), "readable")
            self.assertEqual(self.checkout.stat().st_mode & 0o777, mode)

    def test_another_user_keeps_its_identity(self) -> None:
        with mock.patch("os.geteuid", return_value=1000):
            identity = choose_identity([self.file])
        self.assertEqual((identity.launcher, identity.uid), ([], 1000))


class SkippedTests(unittest.TestCase):
    def test_only_root_repeats_them(self) -> None:
        fails, mounts = (declare("drave::nodes", f"storage::{name}", None) for name in ("fails", "mounts"))
        results = [Result(fails, Outcome.FAILED), Result(mounts, Outcome.NOT_RUN)]
        for is_root, kept, repeated in [(True, results[:1], [mounts]), (False, results, [])]:
            report = Report()
            with mock.patch.object(rust_tests, "IS_ROOT", is_root), mock.patch.object(rust_tests, "nextest") as nextest:
                rust_tests.repeat_skipped_as_root(Build({}, [fails, mounts]), Report(results), report)
            self.assertEqual((report.results, list(nextest.call_args.args[2])), (kept, repeated))
