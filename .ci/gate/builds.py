"""Compiles the test programs, and lists their tests."""

import json
import re
import subprocess
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from shlex import quote
from typing import Any

from .areas import NIGHTLY, area_of_test
from .commands import CLIPPY, OUTPUT, echo, shell, step
from .prerequisites import MAX_WEIGHT, PROVIDERS, WEIGHTS
from .report import Item

WORKSPACE = "--workspace"
SIMULATION = "--workspace --features drave-sim/simulation --test sim"
# These run whichever seeds the variables of docs/contribute/simulation.md select. The gate has a test for each of its seeds.
SEED_RUNNERS = ("seeds::one_seed", "seeds::every_seed_of_a_range")


class BuildError(Exception):
    pass


@dataclass(frozen=True)
class Test(Item):
    program: str
    is_ignored: bool
    is_plain: bool

    @property
    def weight(self) -> int:
        # A seed computes without ever waiting.
        least = 2 if self.program == "drave-sim::sim" else 1
        return min(max(least, sum(WEIGHTS.get(need, 0) for need in self.needs)), MAX_WEIGHT)


@dataclass
class Build:
    # The output of `cargo nextest list`. With it, nextest runs tests while cargo is busy with another build.
    binaries: dict[str, Any]
    tests: list[Test]

    def __add__(self, other: "Build") -> "Build":
        programs = self.binaries["rust-binaries"] | other.binaries["rust-binaries"]
        return Build(self.binaries | {"rust-binaries": programs}, self.tests + other.tests)


def parse_reason(reason: str) -> tuple[str | None, tuple[str, ...]]:
    """Returns the tier and the prerequisites in the reason of an `#[ignore]`."""
    parts = re.fullmatch(r"(slow|nightly)?(?:(?:^|, )needs (.+))?", reason)
    needs = tuple(parts[2].split(", ")) if parts and parts[2] else ()
    if not reason or not parts or not set(needs) <= PROVIDERS.keys():
        known = ", ".join(sorted(PROVIDERS))
        raise ValueError(f'"{reason}" is not "slow", "nightly" or "[slow, |nightly, ]needs A, B" with these: {known}')
    return parts[1], needs


def declare(program: str, name: str, reason: str | None) -> Test:
    try:
        tier, needs = (None, ()) if reason is None else parse_reason(reason)
        area = NIGHTLY if tier == NIGHTLY else area_of_test(program, name)
    except ValueError as error:
        raise BuildError(f"{name}: {error}") from error
    return Test(area, name, needs, program, is_ignored=reason is not None, is_plain=tier is None)


def list_tests(program: str, path: str) -> list[Test]:
    def find(pattern: str, *arguments: str) -> list[Any]:
        return re.findall(pattern, subprocess.check_output([path, *arguments], text=True), re.MULTILINE)

    ignored = find(r"^(\S+): test$", "--list", "--ignored")
    reasons = dict.fromkeys(ignored, "")
    if ignored:
        # libtest prints the reason only when it declines to run the test.
        reasons.update(find(r"^test (\S+) .* ignored, (.*)$", "--exact", *ignored))
    names = find(r"^(\S+): test$", "--list")
    return [declare(program, name, reasons.get(name)) for name in names if name not in SEED_RUNNERS]


def cargo_to_file(arguments: str, file: Path) -> Path:
    if shell(f"cargo {arguments} >{quote(str(file))}", echo).status:
        raise BuildError(f"`cargo {arguments}` failed")
    return file


@cache
def cargo_metadata() -> Path:
    return cargo_to_file(
        "metadata --format-version 1 --all-features --filter-platform host-tuple", OUTPUT / "cargo.json"
    )


def build(selection: str) -> Build:
    step(f"building {selection}")
    metadata = f"--cargo-metadata {quote(str(cargo_metadata()))}"
    arguments = f"nextest list {CLIPPY} {selection} {metadata} --list-type binaries-only --message-format json"
    binaries = json.loads(cargo_to_file(arguments, OUTPUT / "binaries.json").read_text())
    programs = binaries["rust-binaries"].items()
    return Build(binaries, [test for name, it in programs for test in list_tests(name, it["binary-path"])])
