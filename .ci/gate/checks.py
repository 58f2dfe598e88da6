"""The parts of the gate that are single commands."""

import os
import random
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from shlex import join, quote

from .areas import NIGHTLY
from .commands import CLIPPY, DRAVE, SLOTS, TARGET, shell, step
from .prerequisites import RELEASES, SHARED, released_binary, runnable
from .report import Item, Outcome, Report

CARGO = f"cargo {CLIPPY}"
BINARY = quote(str(DRAVE))
NIGHTLY_SEED = int(os.environ.get("DRAVE_NIGHTLY_SEED") or random.randrange(10**9))


@dataclass(frozen=True)
class Check(Item):
    command: str


LINTERS = [
    Check("lint", "rustfmt", (), "cargo fmt --all --check"),
    Check("lint", "ruff", ("Python linters",), '"$LINTERS/ruff" check .; "$LINTERS/ruff" format --check .'),
    Check("lint", "mypy", ("Python linters",), '"$LINTERS/mypy"'),
    Check("lint", "shellcheck", ("shellcheck",), "git grep -lE '^#!.*(bash|sh)$' | xargs shellcheck"),
    Check("lint", "actionlint", ("actionlint", "shellcheck"), "actionlint"),
    Check("lint", "cargo-deny", ("cargo-deny",), "cargo deny --workspace check licenses bans sources"),
    Check("lint", "notices", (), "packaging/notices.py >/dev/null"),
    Check("lint", "monitoring", ("prometheus",), "python3 tests/monitoring/check.py"),
    Check("lint", "gate", (), "PYTHONPATH=.ci:tests python3 -m unittest discover -s tests/gate"),
]


def data_check(number: int, release: str) -> Check:
    # The script also uses the next port, and those 100, 200 and 300 above.
    command = [f"{SHARED}/released/open.sh", release, str(DRAVE), str(18000 + 10 * number)]
    return Check("upgrade", f"data-of-{release}", ("released data", "Python clients"), join(command))


# Each has its step in the changelog's "Upgrading to".
REMOVED_INTERFACES = ["topic key drave.queue.recipients.enable"]


def interface_check(release: str) -> Check:
    command = ["python3", f"{SHARED}/released/interfaces.py", released_binary(release), str(DRAVE), "18005"]
    removed = quote("\n".join(REMOVED_INTERFACES))
    # The output has a line for each loss, and then a summary.
    script = f"""said=$({join(command)} || true); echo "$said"; grep -q ' compared, ' <<<"$said"
        test "$(sed '$d' <<<"$said")" = {removed}"""
    return Check("upgrade", f"interfaces-of-{release}", ("released data",), script)


RELEASED = [*(data_check(number, release) for number, release in enumerate(RELEASES)), interface_check(RELEASES[-1])]


def fresh_seeds(scenario: str, seconds: int) -> Check:
    variables = f"DRAVE_SIM_STORY={scenario} DRAVE_SIM_FIRST_SEED={NIGHTLY_SEED}"
    limit = f"DRAVE_SIM_SECONDS=${{DRAVE_SIM_SECONDS:-{seconds}}}"
    return Check(NIGHTLY, f"fresh-{scenario}", (), f"{variables} {limit} {CARGO} sim every_seed")


INTERLEAVINGS = [
    Check("interleavings", "shuttle-storage", (), f"{CARGO} test -p drave-storage --features shuttle --test turns"),
    Check(
        "interleavings",
        "shuttle-replication",
        (),
        f"{CARGO} test -p drave-replication --features shuttle --lib turns::",
    ),
]

# Each of these occupies the whole machine.
HEAVY = [
    Check("packaging", "cargo-package", (), "cargo package --workspace --no-verify --allow-dirty"),
    Check("packaging", "helm", ("helm",), "python3 tests/helm/pre_stop.py; python3 tests/helm/rendering.py"),
    Check(
        NIGHTLY,
        "kubernetes",
        ("root", "Kubernetes", "S3 servers", "kcat", "openssl", "previous release"),
        f"python3 tests/helm/run.py {BINARY}",
    ),
    *(
        Check(
            NIGHTLY,
            f"fuzz-targets-{folder}",
            (),
            f"cargo check --manifest-path {folder}/fuzz/Cargo.toml --target-dir {quote(str(TARGET))}/fuzz",
        )
        for folder in ("storage", "tests")
    ),
    # Only whether every benchmark runs: the figures of a debug build mean nothing, and a JVM would take minutes.
    Check(
        NIGHTLY,
        "benchmarks",
        ("S3 servers", "Python clients"),
        f"{CARGO} build --workspace --bins --tests; "
        f'DRAVE_KAFKA_HOME= PATH="$PATH:$DRAVE_S3_SERVERS" {BINARY}-bench --quick --drave {BINARY}',
    ),
    Check(NIGHTLY, "ageing", (), f"PYTHONPATH=tests python3 -m ageing {BINARY}"),
    Check(NIGHTLY, "fresh-properties", (), f"PROPTEST_RNG_SEED={NIGHTLY_SEED} {CARGO} test --workspace --no-fail-fast"),
    fresh_seeds("swarm", 900),
    fresh_seeds("trouble", 600),
    fresh_seeds("quiet", 300),
    *(fresh_seeds(name, 60) for name in ("balancing", "combined", "damaged_files", "mirroring", "schemas", "tiering")),
    *(fresh_seeds(name, 120) for name in ("failing_jobs", "rewinds", "transitions")),
]


def run_checks(checks: Iterable[Check], report: Report, at_once: int = SLOTS) -> None:
    def run(check: Check) -> None:
        step(f"{check.name}: started")
        finished = shell(check.command)
        outcome = Outcome.FAILED if finished.status else Outcome.PASSED
        step(f"{check.name}: {outcome.value}" + (f"\n{finished.output}" if finished.status else ""))
        report.add(check, outcome, finished.output, finished.seconds)

    with ThreadPoolExecutor(at_once) as pool:
        list(pool.map(run, runnable(checks, report)))
