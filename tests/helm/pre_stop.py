"""The pre-stop hook, with scripted results of its commands. It needs only bash."""

import tempfile
from pathlib import Path

from processes import ROOT, run

# No broker is fenced, and no partition is under-replicated. The first $REFUSALS checks for --in-sync fail.
# $VOTERS has the answer of each voter's hook, and $DNS that for the pods' Service. A sleep takes 100 seconds.
COMMANDS = """
sleep() { SECONDS=$((SECONDS + 100)); }
busybox() { :; }
timeout() {
  [[ ! $* =~ busybox.*drave-([0-2]) ]] || cut -d , -f $((BASH_REMATCH[1] + 1)) <<<"$VOTERS"
  [[ $* != *nslookup* ]] || echo "$DNS"
  [[ $* == *--in-sync* ]] || return 0
  echo >>checks
  (($(wc -l <checks) > REFUSALS)) || { echo "$PROBLEM" >&2; return "$STATUS"; }
}
"""


def checks(
    pod: int, refusal: str, status: int, refusals: int, voters: str = ",,", pause: int = 0, dns: str = ""
) -> int:
    """How often the hook checks the cluster."""
    hook = (ROOT / "packaging/helm/drave/scripts/pre-stop.sh").read_text()
    hook = hook.replace("/proc/1/fd/2", "log").replace("/tmp/", "./")
    identity = [f"POD_NAME=drave-{pod}", "POD_DOMAIN=invalid"]
    results = [f"PROBLEM={refusal}", f"STATUS={status}", f"REFUSALS={refusals}", f"VOTERS={voters}", f"DNS={dns}"]
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "checks").touch()
        run("env", "-C", folder, *identity, *results, "bash", "-s", "3600", str(pause), stdin=COMMANDS + hook)
        return Path(folder, "checks").read_text().count("\n")


def waits(pod: int, refusal: str, status: int = 1, refusals: int = 8, voters: str = ",,") -> bool:
    """Whether the hook runs until the problem has ended."""
    return checks(pod, refusal, status, refusals, voters) == refusals + 1


def check() -> None:
    assert [pod for pod in range(4) if waits(pod, "voter\t1\treworded\ndrave: reworded")] == [0, 2]
    assert waits(0, "address\t0\treworded") and not waits(3, "address\t0\treworded")
    assert not waits(0, "other\t-\tcontroller 1 is only mentioned")
    assert not waits(0, "node 3 is not serving clients")
    assert waits(0, "", status=124, refusals=4), "a timeout does not show that the voters are settled"
    assert not waits(0, "", status=124, refusals=5)
    answers = {"T": "terminating", "-": "nc: bad address 'drave'", "R": "nc: Connection refused"}
    answers |= {"S": "nc: timed out", "U": "nc: can't connect to remote host: No route to host"}
    # T is terminating, R is running, and - has no address. S and U are on a node that has failed.
    for must_wait, cases in ((False, "TTT TT- TTS TTU"), (True, "TTR TR- T-- TRS TSS")):
        for states in cases.split():
            voters = ",".join(answers[state] for state in states)
            assert waits(0, "voter\t2\tis down", voters=voters) == must_wait, states
    for dns, count in (("server can't find invalid: NXDOMAIN", 0), ("SERVFAIL", 9), ("connection timed out", 9)):
        assert checks(0, "voter\t2\tis down", 1, 8, dns=dns) == count, dns
    assert [checks(0, "", 0, 0, pause=pause) for pause in (0, 300)] == [1, 4]


if __name__ == "__main__":
    check()
