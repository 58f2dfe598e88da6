"""Ages a local cluster in equal rounds of churn, and fails unless its memory, files and metrics reach a plateau.

Exit status: 0 for a plateau, 1 for growth, 2 if the run has no verdict.
"""

import argparse
import signal
import sys
import tempfile
import time
import traceback
from pathlib import Path

from .churns import CHURNS
from .cluster import Cluster, reaches, wait_for
from .plateau import NOISE, keeps_growing, measure

GROUPS = "kafka_coordinator_group_groupmetadatamanager_numgroups"
LAST_BACKUP = "drave_backup_last_complete_timestamp_seconds"
# The lasting group in both clusters, and the workers of the queue.
LASTING_GROUPS = 3
# Groups that remain for longer appear in the figures.
EXPIRY_SECONDS = 20
MIN_SCALE = 0.01
MIN_ROUNDS = 6


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 -m ageing", description=__doc__)
    parser.add_argument("drave", type=Path, help="the binary")
    parser.add_argument("--only", nargs="+", choices=CHURNS, default=list(CHURNS), help="to find a cause of growth")
    parser.add_argument("--scale", type=float, default=1, help=f"multiplies the churn; at least {MIN_SCALE}")
    parser.add_argument("--rounds", type=int, default=72, help=f"at least {MIN_ROUNDS}")
    parser.add_argument("--port", type=int, default=18500, help="the first of 20 free ports")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of all nodes")
    arguments = parser.parse_args()
    if arguments.scale < MIN_SCALE or arguments.rounds < MIN_ROUNDS:
        parser.error(f"the smallest run has --scale {MIN_SCALE} --rounds {MIN_ROUNDS}")
    return arguments


def run_round(cluster: Cluster, names: list[str], scale: float) -> None:
    """Ends when the groups have expired and a backup is complete. A cluster whose work has stopped would not grow."""
    churns = [churn for name, churn in CHURNS.items() if name in names]
    for churn in churns:
        churn.run(cluster, max(1, round(churn.count * scale)))
    ended = time.time()
    for churn in churns:
        churn.finish(cluster)
    wait_for("a backup", lambda: cluster.metric(LAST_BACKUP) > ended)
    reaches(lambda: cluster.metric(GROUPS) <= LASTING_GROUPS, EXPIRY_SECONDS)


def print_row(cells: list[object]) -> None:
    print("".join(f"{cell!s:>13}" for cell in cells), flush=True)


def age(cluster: Cluster, arguments: argparse.Namespace) -> list[str]:
    """Returns the figures that keep growing."""
    cluster.start()
    begun, rounds = time.monotonic(), []
    print_row(["seconds", *NOISE])
    for _ in range(arguments.rounds):
        run_round(cluster, arguments.only, arguments.scale)
        rounds.append(measure(cluster))
        print_row([round(time.monotonic() - begun), *rounds[-1].values()])
    return [name for name, noise in NOISE.items() if keeps_growing([figures[name] for figures in rounds], noise)]


def main() -> int:
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, lambda _number, _frame: sys.exit(2))
    settings = dict(pair.split("=", 1) for pair in arguments.set)
    with tempfile.TemporaryDirectory(prefix="drave-ageing-") as folder:
        cluster = Cluster(arguments.drave.resolve(), Path(folder), arguments.port, settings)
        try:
            growing = age(cluster, arguments)
        except Exception:  # noqa: BLE001 - Python's own exit status would mean growth.
            traceback.print_exc()
            return 2
        finally:
            cluster.stop()
    print(f"still growing: {', '.join(growing)}" if growing else "all figures have reached a plateau")
    return 1 if growing else 0


sys.exit(main())
