"""Cases are small scripts outside the repository. Each does what a user does, and judges the result.

A case exits with 0 if the result is right, 1 if it is wrong, and 2 if this machine cannot tell. `.ci/wrong-cases` lists
the known faults, one `name  # optional reason` per line. PORT is the first of 6,000 ports that a run uses.
"""

import os
import sys
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from queue import SimpleQueue
from shlex import join

from .areas import area_of_case
from .commands import TIMEOUT_SCALE, shell, step, stop_children_on_signals
from .prerequisites import runnable
from .report import Item, Outcome, Report

NEEDS = ("Python clients", "Kafka tools", "kcat", "strace", "busybox", "mkfs.xfs")
PORTS_PER_CASE = 250
SECONDS_PER_CASE = 180 * TIMEOUT_SCALE


def list_cases(folder: Path) -> list[Item]:
    names = sorted(path.name for path in folder.glob("*") if path.is_file())
    return [Item(area_of_case(name), name, NEEDS) for name in names]


def judge(status: int, output: str, is_known: bool) -> tuple[Outcome, str]:
    if status == 0:
        return (Outcome.FAILED, "corrected: remove it from .ci/wrong-cases") if is_known else (Outcome.PASSED, "")
    if status == 1 and is_known:
        return Outcome.KNOWN_FAULT, "listed in .ci/wrong-cases"
    return Outcome.FAILED, f"{output}exit status {status}"


def run_cases(folder: Path, drave: Path, cases: Iterable[Item], report: Report) -> None:
    known = {line.partition("#")[0].strip() for line in Path(".ci/wrong-cases").read_text().splitlines()}
    # A range goes to the end of the queue, so that its sockets are closed before it is used again.
    ports: SimpleQueue[int] = SimpleQueue()
    for offset in range(0, 6000, PORTS_PER_CASE):
        ports.put(int(os.environ.get("PORT", "11000")) + offset)

    def run(case: Item) -> None:
        port = ports.get()
        command = join(["env", f"PORT={port}", f"DRAVE={drave}", str(folder / case.name)])
        finished = shell(command, timeout=SECONDS_PER_CASE)
        ports.put(port)
        outcome, detail = judge(finished.status, finished.output, case.name in known)
        step(f"{case.name}: {outcome.value}")
        report.add(case, outcome, detail, finished.seconds)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(run, runnable(cases, report)))


def main(folder: str, drave: str, *names: str) -> bool:
    stop_children_on_signals()
    cases = [case for case in list_cases(Path(folder)) if not names or case.name in names]
    if unknown := set(names) - {case.name for case in cases}:
        sys.exit(f"{folder} has no case {', '.join(sorted(unknown))}")
    if not cases:
        sys.exit(f"{folder} has no cases")
    report = Report()
    run_cases(Path(folder), Path(drave), cases, report)
    print(report.summary())
    return bool(report.having(Outcome.FAILED))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
