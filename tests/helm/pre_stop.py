"""The pre-stop hook, with scripted results of its commands. It needs only bash."""

import tempfile
from pathlib import Path

from processes import ROOT, run

# No broker is fenced, and no partition is under-replicated. The first $REFUSALS checks for --in-sync fail.
COMMANDS = """
sleep() { :; }
timeout() {
  [[ $* == *--in-sync* ]] || return 0
  echo >>checks
  (($(wc -l <checks) > REFUSALS)) || { echo "$PROBLEM" >&2; return "$STATUS"; }
}
"""


def waits(pod: int, refusal: str, status: int = 1, refusals: int = 8) -> bool:
    """Whether the hook runs until the problem has ended."""
    hook = (ROOT / "packaging/helm/drave/scripts/pre-stop.sh").read_text()
    hook = hook.replace("/proc/1/fd/2", "log").replace("/tmp/", "./")
    identity = [f"POD_NAME=drave-{pod}", "POD_DOMAIN=invalid"]
    results = [f"PROBLEM={refusal}", f"STATUS={status}", f"REFUSALS={refusals}"]
    with tempfile.TemporaryDirectory() as folder:
        run("env", "-C", folder, *identity, *results, "bash", "-s", "3600", stdin=COMMANDS + hook)
        return Path(folder, "checks").read_text().count("\n") == refusals + 1


def check() -> None:
    # The second refusal of each pair is that of an earlier image.
    for refusal in ("voter\t1\treworded\ndrave: reworded", "drave: controller 1 is not responding"):
        assert [pod for pod in range(4) if waits(pod, refusal)] == [0, 2], refusal
    for stale in ("address\t0\treworded", "drave: the address that node 1 advertises belongs to node 3"):
        assert waits(0, stale) and not waits(3, stale)
    assert not waits(0, "other\t-\tcontroller 1 is only mentioned")
    assert not waits(0, "node 3 is not serving clients")
    assert waits(0, "", status=124, refusals=4), "a timeout does not show that the voters are settled"
    assert not waits(0, "", status=124, refusals=5)


if __name__ == "__main__":
    check()
