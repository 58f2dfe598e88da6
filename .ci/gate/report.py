"""The outcome of every selected test, case and check."""

import shlex
from collections import defaultdict
from dataclasses import dataclass, field
from enum import Enum

# With more failures, the command that repeats them names only their areas.
MAX_NAMED_FAILURES = 20


class Outcome(Enum):
    PASSED = "passed"
    FAILED = "failed"
    NOT_RUN = "not run"
    KNOWN_FAULT = "known faults"


@dataclass(frozen=True)
class Item:
    area: str
    name: str
    needs: tuple[str, ...]


@dataclass
class Result:
    item: Item
    outcome: Outcome
    # The output of a failure, or the reason for which the item did not run.
    detail: str = ""
    seconds: float = 0


@dataclass
class Report:
    results: list[Result] = field(default_factory=list)

    def add(self, item: Item, outcome: Outcome, detail: str = "", seconds: float = 0) -> None:
        self.results.append(Result(item, outcome, detail, seconds))

    def having(self, outcome: Outcome) -> list[Result]:
        return [result for result in self.results if result.outcome is outcome]

    def summary(self) -> str:
        """Failures come last, where a shortened log still shows them."""
        slowest = sorted((it for it in self.results if it.seconds), key=lambda it: -it.seconds)[:20]
        lines = ["Slowest:", *(f"{it.seconds:8.1f} s  {it.item.name}" for it in slowest)]
        for outcome in (Outcome.KNOWN_FAULT, Outcome.NOT_RUN, Outcome.FAILED):
            names = defaultdict(list)
            for result in self.having(outcome):
                names[result.detail].append(result.item.name)
            for detail, group in names.items():
                lines += ["", f"{outcome.value.capitalize()}:", *(f"  {name}" for name in group)]
                lines += [f"    | {line[:400]}" for line in excerpt(detail)]
        counts = ", ".join(f"{len(self.having(outcome))} {outcome.value}" for outcome in Outcome)
        return "\n".join([*lines, "", counts])

    def repeat_command(self) -> str:
        failed = [result.item for result in self.having(Outcome.FAILED)]
        only = ["--only", *sorted({item.name for item in failed})] if len(failed) <= MAX_NAMED_FAILURES else []
        return shlex.join([".ci/run", *sorted({item.area for item in failed}), *only])


def excerpt(output: str) -> list[str]:
    """The first panic and the last lines."""
    lines = output.strip().splitlines()
    panic = next((at for at, line in enumerate(lines) if "panicked at" in line), len(lines))
    return [line for at, line in enumerate(lines) if panic <= at < panic + 12 or at >= len(lines) - 15]
