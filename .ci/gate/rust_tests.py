"""Runs Rust tests, with cargo or with cargo-nextest."""

import json
import math
import re
from collections import defaultdict
from collections.abc import Callable, Iterable
from pathlib import Path
from shlex import quote
from xml.etree import ElementTree

from .builds import Build, Test, cargo_metadata
from .commands import CLIPPY, OUTPUT, SLOTS, TIMEOUT_SCALE, Finished, echo, shell, step
from .ordinary_user import ordinary_user
from .prerequisites import IS_ROOT, runnable
from .report import Outcome, Report, Result

# libtest has no limit for a test, so each program gets one. It stays in cargo's process group, which Ctrl-C stops.
PROGRAM_LIMIT = ["timeout", "--foreground", "--verbose", "--kill-after=10", str(1800 * TIMEOUT_SCALE)]


def cargo_test(build: Build, report: Report, on_line: Callable[[str], None]) -> None:
    """Runs the README's command, with nothing but what the README names."""
    with ordinary_user() as user:
        step(f"cargo test --workspace, as {user.name}")
        runner = f"target.'cfg(all())'.runner={json.dumps([*user.runner, *PROGRAM_LIMIT], ensure_ascii=False)}"
        cargo = f"cargo {CLIPPY} --config {quote(runner)} --config term.quiet=false --color never"
        finished = shell(f"{cargo} test --workspace --no-fail-fast", on_line)
        skips = user.skips.read_text()
    tests = [test for test in build.tests if not test.is_ignored]
    # Two programs can have tests of the same name.
    parts = re.split(r"(?m) {5}Running .*/([\w-]+-[0-9a-f]{16})[)`']+$", finished.output)
    outputs = dict(zip(parts[1::2], parts[2::2], strict=True))
    results = []
    for program, binary in build.binaries["rust-binaries"].items():
        if output := outputs.get(Path(binary["binary-path"]).name):
            results += libtest_results([test for test in tests if test.program == program], output)
    unprivileged = Report()
    record(tests, results, skips, finished, unprivileged)
    repeat_skipped_as_root(build, unprivileged, report)


def repeat_skipped_as_root(build: Build, unprivileged: Report, report: Report) -> None:
    """Tests that mount a disk skip themselves without the privilege. Each test gets one result in `report`."""
    skipped = {result.item for result in unprivileged.having(Outcome.NOT_RUN) if IS_ROOT}
    report.results.extend(result for result in unprivileged.results if result.item not in skipped)
    nextest("as-root", build, (test for test in build.tests if test in skipped), report)


def libtest_results(tests: list[Test], output: str) -> list[Result]:
    """Reads the output of one program. Its exit status proves nothing: a test can call `exit(0)`."""
    names = {test.name for test in tests}
    failed = names & set("".join(re.findall(r"(?m)^failures:\n((?: {4}\S+\n)+)", output)).split())
    # The totals come first, because the output of other tests can break the line of a test.
    if re.search(rf" {len(names - failed)} passed; {len(failed)} failed; .*; 0 filtered out", output):
        passed = names - failed
    else:
        passed = set(re.findall(r"(?m)^test (\S+) (?:- should panic )?\.\.\. ok$", output)) - failed
        output += "the program ended before it had reported all tests"
    messages = dict(re.findall(r"(?ms)^---- (\S+) stdout ----$(.*?)(?=^---- |^failures:$)", output))
    return [
        Result(it, Outcome.PASSED) if it.name in passed else Result(it, Outcome.FAILED, messages.get(it.name, output))
        for it in tests
    ]


def nextest(label: str, build: Build, selected: Iterable[Test], report: Report, variables: str = "") -> None:
    tests = runnable(selected, report)
    if not tests:
        return
    step(f"{label}: {len(tests)} tests")
    config, binaries, junit, skips = (empty_file(f"{label}.{kind}") for kind in ("toml", "json", "xml", "skips"))
    config.write_text(nextest_config(tests, junit))
    binaries.write_text(json.dumps(build.binaries))
    files = {"config-file": config, "binaries-metadata": binaries, "cargo-metadata": cargo_metadata()}
    options = " ".join(f"--{option} {quote(str(file))}" for option, file in files.items())
    command = f"{variables} DRAVE_SKIPS={quote(str(skips))} cargo nextest run {options} -P gate --run-ignored all"
    finished = shell(command, echo)
    record(tests, junit_results(tests, junit.read_text()), skips.read_text(), finished, report)


def nextest_config(tests: list[Test], junit: Path) -> str:
    lines = [
        Path(".config/nextest.toml").read_text(),
        "[profile.gate]",
        f"default-filter = {filterset(tests)}",
        f"test-threads = {SLOTS}",
        f"slow-timeout = {{ period = '60s', terminate-after = {math.ceil(15 * TIMEOUT_SCALE)} }}",
        f"junit.path = {json.dumps(str(junit))}",
    ]
    overrides = defaultdict(list)
    for test in tests:
        # Heavy tests start first, so that short ones fill the end of the run.
        priority = 2 * test.weight + test.is_ignored
        group = "docker" if "Docker" in test.needs else "@global"
        overrides[f"threads-required = {test.weight}\npriority = {priority}\ntest-group = '{group}'"].append(test)
    for settings, members in overrides.items():
        lines += ["[[profile.gate.overrides]]", f"filter = {filterset(members)}", settings]
    return "\n".join(lines)


def filterset(tests: list[Test]) -> str:
    names = defaultdict(list)
    for test in tests:
        names[test.program].append(test.name)
    return json.dumps(" | ".join(f"binary_id(={it}) & test(/^({'|'.join(names[it])})$/)" for it in names))


def junit_results(tests: list[Test], xml: str) -> list[Result]:
    by_name = {(test.program, test.name): test for test in tests}
    results = []
    for case in ElementTree.fromstring(xml or "<testsuites/>").iter("testcase"):
        test = by_name.get((case.attrib["classname"], case.attrib["name"]))
        if test and case.find("skipped") is None:
            problems = [it.get("type", it.tag) for it in case if it.tag in ("failure", "error")]
            output = "\n".join([case.findtext("system-err", ""), *problems])
            outcome = Outcome.FAILED if problems else Outcome.PASSED
            results.append(Result(test, outcome, output, float(case.attrib["time"])))
    return results


def record(tests: list[Test], results: list[Result], skips: str, finished: Finished, report: Report) -> None:
    """Accounts for every test: one without a result has failed, and one that skipped itself has not passed."""
    reasons = dict(line.split("\t", 1) for line in skips.splitlines() if "\t" in line)
    may_skip = Path(".ci/kernel-tests").read_text().splitlines()
    by_test = {result.item: result for result in results}
    has_failure = len(by_test) < len(tests) or any(result.outcome is Outcome.FAILED for result in results)
    strays = sorted(reasons.keys() - {test.name for test in tests})
    if strays or (finished.status and not has_failure):
        by_test = {}
    cause = f"these threads skipped a part of some test: {strays}" if strays else finished.output
    for test in tests:
        result = by_test.get(test) or Result(test, Outcome.FAILED, cause)
        if result.outcome is Outcome.FAILED or test.name not in reasons:
            report.results.append(result)
        elif test.name in may_skip:
            report.add(test, Outcome.NOT_RUN, reasons[test.name])
        else:
            report.add(test, Outcome.FAILED, f"skipped, but not listed in .ci/kernel-tests: {reasons[test.name]}")


def empty_file(name: str) -> Path:
    (OUTPUT / name).write_text("")
    return OUTPUT / name
