"""Assigns each test and each case to one area."""

import re
from pathlib import Path

# Process tests and simulation seeds carry their area in their name. Other tests are matched as "PROGRAM NAME", with
# nextest's name of the program. The first match wins.
UNIT_TESTS = {
    "mirrors": r"drave-mirror\b|drave(-cli)? (\w+::)?mirrors?::",
    "tables": r"drave-table ",
    "tiering": r"drave-(backup|tiered) |drave(-cli|-replication)? (\w+::)*(backup|tiering)::",
    "schemas": r"drave-schema |drave(-cli)? (\w+::)?schemas?::",
    "queues": r"drave-(share|schedule|sqs)\b|"
    r"drave(-coordinator)? (\w+::)?(share\w*|queues|schedules|dead_letters)::",
    "transactions": r"drave(-coordinator)? (\w+::)?(\w*transaction\w*|markers)::",
    "groups": r"drave-coordinator |drave \w+::(group\w*|lag)::",
    "security": r"drave-credentials |"
    r"drave(-\w+)? (\w+::)?(access|acls?|authorizer|sasl|scram\w*|tls|tokens|trust_stores)::",
    "console": r"drave (console|http|monitoring)::",
    "cli": r"drave-(cli|client) ",
    "quorum": r"drave-(raft|metadata|peer|placement)\b|base2histogram |drave \w+::balancer::",
    "replication": r"drave-(replication|sim)\b",
    "storage": r"drave-(crc32c|storage)\b",
    "protocol": r"drave-(common|config|host|net|transport) |drave(::counts|::bin/drave)? ",
    "packaging": r"drave::(compose|packaging) ",
    "ecosystem": r"drave-bench\b",
    "lint": r"drave::tidy ",
}
AREAS = sorted([*UNIT_TESTS, "interleavings", "upgrade"])
# Not an area of `all`.
NIGHTLY = "nightly"
SEED_TABLE = Path("tests/sim/seeds/table.rs")

# By the first word of a case's name. Other cases belong to `protocol`.
CASES = {
    "acl": "security",
    "backup": "tiering",
    "balance": "quorum",
    "command": "cli",
    "config": "cli",
    "console": "console",
    "core": "protocol",
    "default": "replication",
    "group": "groups",
    "mirror": "mirrors",
    "outside": "packaging",
    "permission": "security",
    "progress": "replication",
    "queue": "queues",
    "quorum": "quorum",
    "repair": "storage",
    "schedule": "queues",
    "schema": "schemas",
    "share": "queues",
    "slow": "cli",
    "sqs": "queues",
    "tiered": "tiering",
    "txn": "transactions",
}


def area_of_test(program: str, name: str) -> str:
    test = f"{program} {name}"
    if named := re.match(r"(?:drave::nodes |drave-sim::sim seeds::table::)(\w+)::", test):
        area = named[1]
    else:
        area = next((area for area, pattern in UNIT_TESTS.items() if re.match(pattern, test)), "")
    if area not in AREAS:
        raise ValueError(f"{test} belongs to no area: move it, or add it to .ci/gate/areas.py")
    return area


def area_of_case(name: str) -> str:
    return CASES.get(name.partition("-")[0], "protocol")


def selects_simulation(areas: list[str], only: list[str], other_names: set[str]) -> bool:
    """Whether a run may include a test of the simulation. Listing these would compile most packages a second time."""
    with_seeds = re.findall(r"(?m)^    (\w+) \{$", SEED_TABLE.read_text())
    has_area = not set(areas).isdisjoint([*with_seeds, area_of_test("drave-sim::sim", "")])
    return has_area and not (only and set(only) <= other_names)
