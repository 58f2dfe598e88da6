"""The figures of a round, and the verdict on them."""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from .cluster import Cluster, Node

# A figure may rise by this much in each third of a run.
NOISE = {
    "memory KiB": 4096,
    "descriptors": 20,
    "threads": 20,
    "files": 30,
    "disk KiB": 1024,
    "objects": 30,
    "store KiB": 512,
    "series": 100,
}
# The metadata log levels off only after far more entries than a run writes, so neither its files nor its memory count.
METADATA_ENTRY_BYTES = 600


def file_sizes(folder: Path) -> list[int]:
    sizes = []
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):
                sizes.append(os.stat(os.path.join(parent, name)).st_size)
    return sizes


def memory_kib(node: Node) -> int:
    lines = Path(f"/proc/{node.pid()}/status").read_text().splitlines()
    anonymous = next(int(line.split()[1]) for line in lines if line.startswith("RssAnon:"))
    return anonymous - int(node.metric("kafka_server_raftmetrics_log_end_offset")) * METADATA_ENTRY_BYTES // 1024


def measure(cluster: Cluster) -> dict[str, int]:
    """The sums over all nodes."""
    nodes = cluster.all_nodes
    files = [size for node in nodes for size in file_sizes(node.data / "logs")]
    objects = file_sizes(cluster.store)
    return {
        "memory KiB": sum(map(memory_kib, nodes)),
        "descriptors": sum(len(os.listdir(f"/proc/{node.pid()}/fd")) for node in nodes),
        "threads": sum(len(os.listdir(f"/proc/{node.pid()}/task")) for node in nodes),
        "files": len(files),
        "disk KiB": sum(files) // 1024,
        "objects": len(objects),
        "store KiB": sum(objects) // 1024,
        "series": sum(len(node.samples()) for node in nodes),
    }


def keeps_growing(values: Sequence[int], noise: int) -> bool:
    """Compares the lowest values of the three thirds, so that neither a sawtooth nor a single step is growth."""
    third = len(values) // 3
    early, middle, late = min(values[: -2 * third]), min(values[-2 * third : -third]), min(values[-third:])
    return middle - early > noise and late - middle > noise
