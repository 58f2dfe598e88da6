"""Selects and orders the work of a run."""

import argparse
import os
import sys
import threading
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

from .areas import AREAS, CASES, NIGHTLY, selects_simulation
from .builds import SIMULATION, WORKSPACE, Build, BuildError, build
from .cases import list_cases, run_cases
from .checks import HEAVY, INTERLEAVINGS, LINTERS, NIGHTLY_SEED, RELEASED, run_checks
from .commands import DRAVE, OUTPUT, echo, shell, step, stop_children_on_signals
from .prerequisites import IS_CI, PROVIDERS, SHARED, AnyItem, provide, runnable
from .report import Item, Outcome, Report
from .rust_tests import cargo_test, nextest


def plain(report: Report) -> None:
    with ThreadPoolExecutor() as pool:
        linting = pool.submit(prepare_and_lint, report)
        workspace = build(WORKSPACE)
        linting.result()
        cargo_is_free = threading.Event()
        simulation = pool.submit(simulate_in_idle_time, cargo_is_free, report)

        def on_line(line: str) -> None:
            echo(line)
            if line.startswith("running "):
                cargo_is_free.set()

        try:
            cargo_test(workspace, report, on_line)
        finally:
            cargo_is_free.set()
        nextest("plain", workspace, (test for test in workspace.tests if test.is_ignored and test.is_plain), report)
        run_checks(RELEASED, report)
        left = sum(not test.is_plain for test in (workspace + simulation.result()).tests)
    step(f"not selected: the cases, and {left} slow tests and seeds; `.ci/run all` and `.ci/run nightly` run them")


def prepare_and_lint(report: Report) -> None:
    """Installs the prerequisites while the tests are still compiling."""
    declarations = shell("git grep -h 'ignore = \"needs ' -- '*.rs'").output
    provide(name for name in PROVIDERS if name in declarations)
    run_checks(LINTERS, report, at_once=1)


def simulate_in_idle_time(cargo_is_free: threading.Event, report: Report) -> Build:
    cargo_is_free.wait()
    work_in_idle_time()
    simulation = build(SIMULATION)
    nextest("simulation", simulation, (test for test in simulation.tests if test.is_plain), report)
    return simulation


def work_in_idle_time() -> None:
    """Process tests often wait. The simulation needs only CPU time, and does not depend on when it gets it."""
    # On Linux, this applies to the calling thread and to the processes that it starts from now on.
    os.nice(19)


def run_areas(areas: list[str], only: list[str], report: Report) -> None:
    def select(items: Iterable[AnyItem]) -> list[AnyItem]:
        return [item for item in items if item.area in areas and (not only or item.name in only)]

    def simulate() -> None:
        work_in_idle_time()
        if selects_simulation(areas, only, {item.name for item in others}):
            simulation = build(SIMULATION)
            nextest("simulation", simulation, select(simulation.tests), report)
        run_checks(select(INTERLEAVINGS), report)

    built = build(WORKSPACE)
    tests, cases = select(built.tests), select(list_cases(SHARED / "cases"))
    others = [*tests, *cases, *select(LINTERS + RELEASED + INTERLEAVINGS + HEAVY)]
    with ThreadPoolExecutor() as pool:
        simulating = pool.submit(simulate)
        crash_seeds = "DRAVE_CRASH_SEEDS=${DRAVE_CRASH_SEEDS:-4000}"
        nextest("areas", built, (test for test in tests if "soak::" not in test.name), report, crash_seeds)
        nextest("soak", built, (test for test in tests if "soak::" in test.name), report, "PROPTEST_CASES=400")
        run_checks(select(LINTERS + RELEASED), report)
        runnable(select(Item(area, f"cases-of-{area}", ("cases",)) for area in sorted(set(CASES.values()))), report)
        run_cases(SHARED / "cases", DRAVE, cases, report)
        run_checks(select(HEAVY), report, at_once=1)
        simulating.result()
    for name in set(only) - {result.item.name for result in report.results}:
        report.add(Item(areas[0], name, ()), Outcome.FAILED, f"nothing has this name in {', '.join(areas)}")


def parse_arguments() -> tuple[list[str], list[str]]:
    known = ["all", NIGHTLY, *AREAS]
    parser = argparse.ArgumentParser(prog=".ci/run", description="Without an area, runs the plain gate.")
    parser.add_argument("areas", nargs="*", metavar="AREA", help=", ".join(known))
    parser.add_argument("--only", nargs="+", default=[], metavar="NAME", help="only these tests, cases and checks")
    arguments = parser.parse_args()
    if arguments.areas == ["areas"]:
        print("\n".join(AREAS))
        parser.exit()
    if unknown := set(arguments.areas) - set(known):
        parser.error(f"there is no area {', '.join(sorted(unknown))}; choose from {', '.join(known)}")
    names = arguments.areas or (["all"] if arguments.only else [])
    return list(dict.fromkeys(area for name in names for area in (AREAS if name == "all" else [name]))), arguments.only


def main() -> None:
    areas, only = parse_arguments()
    stop_children_on_signals()
    OUTPUT.mkdir(parents=True, exist_ok=True)
    if IS_CI:
        # A clean checkout gains nothing from incremental compilation.
        os.environ.setdefault("CARGO_INCREMENTAL", "0")
    os.environ.setdefault("CLIPPY_ARGS", "-Dwarnings")
    for missing in provide(["cargo-nextest"]):
        sys.exit(f"the gate {missing.reason}")
    seed = f"DRAVE_NIGHTLY_SEED={NIGHTLY_SEED} " if NIGHTLY in areas else ""
    step(f"{seed}.ci/run {' '.join(areas)}")
    report = Report()
    try:
        run_areas(areas, only, report) if areas else plain(report)
    except BuildError as error:
        sys.exit(f"{report.summary()}\nThe run is incomplete: {error}")
    print(report.summary())
    if report.having(Outcome.FAILED):
        sys.exit(f"To repeat what failed:\n{seed}{report.repeat_command()}")
    step("passed")


main()
