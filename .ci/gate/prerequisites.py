"""The prerequisites that a test can name in `#[ignore = "needs ..."]`, and how to install them."""

import os
import shutil
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from shlex import quote
from typing import TypeVar

from .commands import TARGET, shell, step
from .report import Item, Outcome, Report

# Material that is kept beside the repository: Apache Kafka, earlier releases with their data, and cases.
SHARED = Path(os.environ.get("DRAVE_SHARED", "../shared")).resolve()
# The oldest comes first.
RELEASES = ["b68020b", "cff76da", "4aed864", "7dbf9c8", "7fb1088", "4d6c07a", "700715d", "c80c8dc"]
IS_CI = bool(os.environ.get("CI"))
IS_ROOT = os.geteuid() == 0

AnyItem = TypeVar("AnyItem", bound=Item)


@dataclass
class Missing(Exception):
    reason: str
    # Whether it should have been there. Its tests then fail; otherwise they are reported as not run.
    is_required: bool


@cache
def install(command: str) -> None:
    step(command)
    finished = shell(command, timeout=1200)
    if finished.status:
        raise Missing(f"{finished.output}`{command}` failed", IS_CI or IS_ROOT)


def debian(packages: str, *files: str) -> None:
    if all(os.path.exists(file) if file.startswith("/") else shutil.which(file) for file in files or [packages]):
        return
    if not IS_ROOT:
        raise Missing(f"install the Debian packages: {packages}", IS_CI)
    install("apt-get update -qq")
    install(f"DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends {packages}")


def conda(name: str, packages: str) -> str:
    prefix = TARGET / "tools" / name
    if not (prefix / "installed").exists():
        if not shutil.which("micromamba"):
            raise Missing(f"install micromamba, or these programs: {packages}", IS_CI or IS_ROOT)
        shutil.rmtree(prefix, ignore_errors=True)
        install(f"micromamba create -qy -p {quote(str(prefix))} -c conda-forge {packages}")
        (prefix / "installed").touch()
    return str(prefix / "bin")


def conda_program(name: str, version: str) -> None:
    if not shutil.which(name):
        os.environ["PATH"] += ":" + conda(name, f"{name}={version}")


def conda_directory(variable: str, name: str, packages: str) -> None:
    os.environ[variable] = os.environ.get(variable) or conda(name, packages)


def virtualenv(name: str, requirements: str) -> Path:
    prefix = TARGET / "tools" / name
    if not (prefix / "bin/pip").exists():
        if shell("python3 -c 'import ensurepip'").status:
            debian("python3-venv")
        install(f"python3 -m venv {quote(str(prefix))}")
    install(f"{quote(str(prefix))}/bin/pip install -q {requirements}")
    return prefix / "bin"


def python_clients() -> None:
    if not os.environ.get("DRAVE_PYTHON"):
        os.environ["DRAVE_PYTHON"] = str(virtualenv("clients", "-r tests/clients/requirements.txt") / "python")


def table_readers() -> None:
    """They are large, so only the tests of tables wait for them."""
    python_clients()
    install(f"{quote(os.environ['DRAVE_PYTHON'])} -m pip install -q --no-compile -r tests/clients/readers.txt")


def python_linters() -> None:
    os.environ["LINTERS"] = str(virtualenv("linters", "--no-compile ruff==0.17.8 mypy==2.5.0 pytest==9.2.0"))


def shared(name: str, variable: str = "DRAVE_SHARED") -> Path:
    if not SHARED.is_dir() and "DRAVE_SHARED" not in os.environ:
        raise Missing(f"{variable} is not set", False)
    if not (SHARED / name).is_dir():
        raise Missing(f"{SHARED / name} does not exist", True)
    return SHARED / name


def kafka() -> Path:
    home = Path(os.environ.get("DRAVE_KAFKA_HOME") or shared("kafka", "DRAVE_KAFKA_HOME")).resolve()
    if not (home / "libs").is_dir():
        raise Missing(f"DRAVE_KAFKA_HOME: {home} is not an unpacked Apache Kafka", True)
    debian("default-jdk-headless", "javac")
    os.environ["DRAVE_KAFKA_HOME"] = str(home)
    return home


def earlier_java_clients() -> None:
    home = kafka()
    if not (home / "earlier-clients").is_dir():
        raise Missing(f"{home} has no folder earlier-clients", home.is_relative_to(SHARED))


def installed(variable: str) -> None:
    """Checks a path to software of another project, which the gate does not install."""
    path = os.environ.get(variable)
    if not path:
        raise Missing(f"{variable} is not set", False)
    if not os.path.exists(path):
        raise Missing(f"{variable}: {path} does not exist", True)
    # Resolving a link would leave a virtual environment.
    os.environ[variable] = os.path.abspath(path)


def released_binary(release: str) -> str:
    return str(TARGET / f"drave-{release}")


def released_data() -> None:
    folder = shared("released")
    debian("zstd")
    for release in RELEASES:
        binary = quote(released_binary(release))
        install(f"zstd -dqf {quote(str(folder))}/{release}/drave.zst -o {binary} && chmod +x {binary}")


def previous_release() -> None:
    if not os.environ.get("DRAVE_RELEASED"):
        shared("released", "DRAVE_RELEASED")
        released_data()
        os.environ["DRAVE_RELEASED"] = ":".join(map(released_binary, RELEASES))


def earlier_releases() -> None:
    previous_release()
    if len(os.environ["DRAVE_RELEASED"].split(":")) < len(RELEASES):
        raise Missing(f"DRAVE_RELEASED does not name all {len(RELEASES)} releases", False)


def protobuf_files() -> None:
    installed("DRAVE_PROTO_FILES")
    # It must precede Debian's protoc, which is too old.
    os.environ["PATH"] = conda("protoc", "'libprotobuf>=5'") + ":" + os.environ["PATH"]


def sqs_suite(variable: str) -> None:
    installed(variable)
    debian("iproute2", "ip")


def opentofu() -> None:
    conda_directory("DRAVE_OPENTOFU", "opentofu", "opentofu terraform-provider-aws=6")
    debian("iproute2", "ip")


def docker() -> None:
    if shell("docker info && { docker compose version || docker-compose version; }").status:
        raise Missing("there is no Docker engine with Compose", IS_CI)
    debian("bash-static busybox-static", "bash-static", "busybox")


def helm() -> None:
    # It must precede an installed Helm 3.
    os.environ["PATH"] = conda("helm", HELM) + ":" + os.environ["PATH"]


def kubernetes() -> None:
    debian("containerd runc containernetworking-plugins", "containerd", "ctr", "runc", "/usr/lib/cni/bridge")
    debian("conntrack iproute2 iptables", "/usr/sbin/conntrack", "ip", "/usr/sbin/iptables")
    debian("bash-static busybox-static", "bash-static", "busybox")
    programs = " ".join(f"kubernetes-{part}={KUBERNETES}" for part in ("server", "node", "client"))
    conda_directory("DRAVE_KUBERNETES", f"kubernetes-{KUBERNETES}", f"{programs} {HELM} etcd coredns")


def s3_servers() -> None:
    debian("curl")
    conda_directory("DRAVE_S3_SERVERS", "s3", "'seaweedfs>=4.18' minio-server garage")


def kerberos() -> None:
    debian("krb5-kdc krb5-admin-server krb5-user", "/usr/sbin/krb5kdc", "/usr/sbin/kadmin.local", "kinit")
    # For kcat and kafka-python.
    debian("libsasl2-modules-gssapi-mit", "/usr/share/doc/libsasl2-modules-gssapi-mit")
    debian("python3-gssapi", "/usr/lib/python3/dist-packages/gssapi")


def root() -> None:
    if not IS_ROOT:
        raise Missing("only root can run this", IS_CI)


DEBIAN_PROGRAMS = [
    "curl",
    "debootstrap",
    "git",
    "jq",
    "kcat",
    "make",
    "openssl",
    "prometheus",
    "python3",
    "shellcheck",
    "strace",
]
SARAMA = "/usr/share/gocode/src/github.com/Shopify/sarama"
HELM = "kubernetes-helm=4"
KUBERNETES = "1.34"
PROVIDERS: dict[str, Callable[[], object]] = {
    **{f"Kafka {use}": kafka for use in ("tools", "broker", "cluster", "applications")},
    **{program: partial(debian, program) for program in DEBIAN_PROGRAMS},
    "Chromium": partial(debian, "chromium chromium-driver", "chromium", "chromedriver"),
    "Confluent serializers": partial(installed, "DRAVE_CONFLUENT_JARS"),
    "Docker": docker,
    "Go client": partial(debian, "golang-go golang-github-shopify-sarama-dev", "go", SARAMA),
    "HAProxy": partial(debian, "haproxy", "/usr/sbin/haproxy"),
    "Karapace": partial(installed, "DRAVE_KARAPACE"),
    "Kerberos": kerberos,
    "Kubernetes": kubernetes,
    "OpenTofu": opentofu,
    "Protobuf files": protobuf_files,
    "Python clients": python_clients,
    "Python linters": python_linters,
    "S3 servers": s3_servers,
    "actionlint": partial(conda_program, "actionlint", "1.7"),
    "axonops suite": partial(installed, "DRAVE_AXONOPS_SUITE"),
    "busybox": partial(debian, "busybox-static", "busybox"),
    # With its toolchain and registry, which the user of the quick tests may be unable to read.
    "cargo": lambda: None,
    "cargo-deny": partial(conda_program, "cargo-deny", "0.19"),
    "cargo-nextest": partial(conda_program, "cargo-nextest", "0.9"),
    "cases": partial(shared, "cases"),
    "earlier Java clients": earlier_java_clients,
    "earlier releases": earlier_releases,
    "helm": helm,
    "keytool": partial(debian, "default-jdk-headless", "keytool"),
    "kombu suite": partial(sqs_suite, "DRAVE_KOMBU_SUITE"),
    "mkfs.ext4": partial(debian, "e2fsprogs", "mkfs.ext4"),
    "mkfs.xfs": partial(debian, "xfsprogs", "mkfs.xfs"),
    "moto suite": partial(sqs_suite, "DRAVE_MOTO_SUITE"),
    "nginx": partial(debian, "nginx-light", "/usr/sbin/nginx"),
    "previous release": previous_release,
    "released data": released_data,
    "root": root,
    "table readers": table_readers,
}

# In slots, of which a core has two. A test occupies the sum for its prerequisites, and at least one.
MAX_WEIGHT = 4
WEIGHTS = {
    "Chromium": 2,
    "Docker": 2,
    "Kafka applications": 4,
    "Kafka broker": 3,
    "Kafka cluster": 4,
    "Kafka tools": 2,
    "Karapace": 2,
    "OpenTofu": 2,
    "Python clients": 1,
    "S3 servers": 2,
    # `cargo install` from a clone compiles on all cores.
    "git": 4,
    "table readers": 2,
}

_installing = threading.Lock()


@cache
def _provide(name: str) -> Missing | None:
    try:
        PROVIDERS[name]()
    except Missing as missing:
        return Missing(f"needs {name}: {missing.reason}", missing.is_required)
    return None


def provide(needs: Iterable[str]) -> list[Missing]:
    """Installs these prerequisites, and returns the ones that are still missing."""
    with _installing:
        return [missing for name in needs if (missing := _provide(name))]


def runnable(items: Iterable[AnyItem], report: Report) -> list[AnyItem]:
    """Reports the items that lack a prerequisite, and returns the others."""
    ready = []
    for item in items:
        if missing := provide(item.needs):
            outcome = Outcome.FAILED if any(it.is_required for it in missing) else Outcome.NOT_RUN
            report.add(item, outcome, "\n".join(it.reason for it in missing))
        else:
            ready.append(item)
    return ready
