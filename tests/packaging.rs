//! The packages as their users start them: images by test libraries, Compose files and health checks; the Debian
//! package in a small Debian system.

#[path = "packaging/image_pages.rs"]
mod image_pages;
#[path = "packaging/production.rs"]
mod production;
mod support;

use std::env::consts::ARCH;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Once;
use support::docker::{compose_command, make_images, ok, require_engine};
use support::lock::{cache_dir, lock};
use support::port::Port;
use support::process::{Output, Running, poll, require, run, run_long, wait_until};
use support::python::client_command;
use support::quorum_table::members;
use support::sample::Sample;
use support::wire::{Wire, batch};

const IMAGE: &str = "drave-packaging-test";
/// The packages of a small server with systemd.
const SERVER_PACKAGES: &str = "adduser,ca-certificates,dbus,openssl,sudo,systemd,systemd-sysv";
/// xz takes a minute for a debug build.
const UNCOMPRESSED: [(&str, &str); 1] = [("DPKG_DEB_COMPRESSOR_TYPE", "none")];

/// Makes the images once for all tests of a run. Under cargo-nextest, each test is a process.
fn images() {
    static MADE: Once = Once::new();
    MADE.call_once(|| {
        let (last_run, this_run) = (cache_dir().join("images"), std::env::var("NEXTEST_RUN_ID").ok());
        let _alone = lock(&last_run);
        if fs::read_to_string(&last_run).ok() != this_run {
            make_images(IMAGE);
            fs::write(&last_run, this_run.unwrap_or_default()).unwrap();
        }
    });
}

/// A start of the image by a test library: the container waits for a script, which gets the address for clients.
struct Starter {
    name: &'static str,
    /// `--entrypoint`
    entry: &'static str,
    script: &'static str,
    /// The lines of the script after the first. `ADDRESSES` stands for the advertised listeners.
    lines: &'static [&'static str],
    /// The port for clients in the container.
    port: u16,
    /// The library waits for this text on standard output.
    ready: &'static str,
    uses_zookeeper: bool,
}

const EXPORT: &str = "export KAFKA_ADVERTISED_LISTENERS=ADDRESSES";
const WITHOUT_CHECKS: &str = "echo '' > /etc/confluent/docker/ensure";
const WITHOUT_ZOOKEEPER: &str = "sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure";
const FORMAT: &str = r#"echo 'kafka-storage format --ignore-formatted -t "$(kafka-storage random-uuid)" -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure"#;
const ZOOKEEPER: &[&str] =
    &["echo 'clientPort=2181' > zookeeper.properties", "zookeeper-server-start zookeeper.properties &"];
const PARTS: &[&str] = &[
    ". /etc/confluent/docker/bash-config",
    "/etc/confluent/docker/configure",
    "/etc/confluent/docker/launch",
];
const RUNNING: &str = "Transitioning from RECOVERY to RUNNING";

const STARTERS: &[Starter] = &[
    Starter {
        name: "Java, for apache/kafka",
        entry: "",
        script: "/tmp/testcontainers_start.sh",
        lines: &[EXPORT, "/etc/kafka/docker/run"],
        port: 9092,
        ready: RUNNING,
        uses_zookeeper: false,
    },
    Starter {
        name: "Java, for confluentinc/cp-kafka",
        entry: "",
        script: "/tmp/testcontainers_start.sh",
        lines: &[EXPORT, "/etc/confluent/docker/run"],
        port: 9092,
        ready: RUNNING,
        uses_zookeeper: false,
    },
    Starter {
        name: "Go",
        entry: "sh",
        script: "/usr/sbin/testcontainers_start.sh",
        lines: &[
            "source /etc/confluent/docker/bash-config",
            EXPORT,
            WITHOUT_ZOOKEEPER,
            FORMAT,
            WITHOUT_CHECKS,
            PARTS[1],
            PARTS[2],
        ],
        port: 9093,
        ready: RUNNING,
        uses_zookeeper: false,
    },
    Starter {
        name: "Python",
        entry: "",
        script: "/tc-start.sh",
        lines: &[WITHOUT_ZOOKEEPER, FORMAT, EXPORT, PARTS[0], PARTS[1], PARTS[2]],
        port: 9093,
        ready: "Kafka Server started",
        uses_zookeeper: false,
    },
    Starter {
        name: "Python, with ZooKeeper",
        entry: "",
        script: "/tc-start.sh",
        lines: &[
            ZOOKEEPER[0],
            ZOOKEEPER[1],
            "export KAFKA_ZOOKEEPER_CONNECT='localhost:2181'",
            EXPORT,
            PARTS[0],
            PARTS[1],
            PARTS[2],
        ],
        port: 9093,
        ready: "[KafkaServer id=1] started",
        uses_zookeeper: true,
    },
    Starter {
        name: "Node",
        entry: "sh",
        script: "/testcontainers_start.sh",
        lines: &[EXPORT, WITHOUT_CHECKS, WITHOUT_ZOOKEEPER, FORMAT, "/etc/confluent/docker/run"],
        port: 9093,
        ready: "ready on",
        uses_zookeeper: false,
    },
    Starter {
        name: ".NET, with ZooKeeper",
        entry: "/bin/sh",
        script: "/testcontainers.sh",
        lines: &[ZOOKEEPER[0], ZOOKEEPER[1], EXPORT, WITHOUT_CHECKS, "/etc/confluent/docker/run"],
        port: 9092,
        ready: "[KafkaServer id=1] started",
        uses_zookeeper: true,
    },
    Starter {
        name: "Rust",
        entry: "bash",
        script: "/opt/kafka/testcontainers_start.sh",
        lines: &[EXPORT, "/etc/kafka/docker/run"],
        port: 9092,
        ready: "Kafka Server started",
        uses_zookeeper: false,
    },
];

/// A running container. Dropping it removes it.
struct Container(String);

impl Container {
    fn start(options: &[&str], command: &[&str]) -> Container {
        Container::of(IMAGE, options, command)
    }

    fn of(image: &str, options: &[&str], command: &[&str]) -> Container {
        let line = [&["run", "--detach"], options, &[image], command].concat();
        Container(ok("docker", &line))
    }

    /// Its output so far.
    fn log(&self) -> Output {
        run(Command::new("docker").args(["logs", &self.0]), b"")
    }

    #[track_caller]
    fn wait_for(&self, text: &str) {
        let is_running = || ok("docker", &["inspect", "--format", "{{.State.Running}}", &self.0]) == "true";
        let found = poll(|| {
            let log = self.log();
            if log.out.contains(text) || log.err.contains(text) {
                Some(true)
            } else {
                (!is_running()).then_some(false)
            }
        });
        assert_eq!(found, Some(true), "{text}: {}", self.log());
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        let _ = Command::new("docker").args(["rm", "--force", "--volumes", &self.0]).output();
    }
}

impl Starter {
    fn variables(&self) -> Vec<String> {
        let broker = if self.port == 9092 { 9093 } else { 9092 };
        let listeners = format!("PLAINTEXT://0.0.0.0:{},BROKER://0.0.0.0:{broker}", self.port);
        let protocols = "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT";
        let mut variables = vec![
            "KAFKA_BROKER_ID=1".to_owned(),
            "KAFKA_INTER_BROKER_LISTENER_NAME=BROKER".to_owned(),
            "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1".to_owned(),
            format!("KAFKA_LOG_FLUSH_INTERVAL_MESSAGES={}", i64::MAX),
        ];
        if self.uses_zookeeper {
            variables.extend([
                format!("KAFKA_LISTENERS={listeners}"),
                format!("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP={protocols}"),
                "KAFKA_ZOOKEEPER_CONNECT=localhost:2181".to_owned(),
            ])
        } else {
            variables.extend([
                format!("KAFKA_LISTENERS={listeners},CONTROLLER://0.0.0.0:9094"),
                format!("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP={protocols},CONTROLLER:PLAINTEXT"),
                "KAFKA_NODE_ID=1".to_owned(),
                "KAFKA_PROCESS_ROLES=broker,controller".to_owned(),
                "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER".to_owned(),
                "KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094".to_owned(),
            ])
        }
        variables
    }

    fn check(&self) {
        let port = Port::reserve();
        let publish = format!("--publish=127.0.0.1:{}:{}", port.number(), self.port);
        let variables = self.variables();
        let entry = format!("--entrypoint={}", self.entry);
        let mut options = vec![publish.as_str()];
        options.extend(variables.iter().flat_map(|variable| ["--env", variable]));
        options.extend((!self.entry.is_empty()).then_some(entry.as_str()));
        let wait = format!("while [ ! -f {0} ]; do sleep 0.1; done; sh {0}", self.script);
        let shell: &[&str] = if self.entry.is_empty() { &["sh", "-c"] } else { &["-c"] };
        let container = Container::start(&options, &[shell, &[&wait]].concat());
        let broker = if self.port == 9092 { 9093 } else { 9092 };
        let listeners = format!("PLAINTEXT://localhost:{},BROKER://$(hostname -i):{broker}", port.number());
        let text =
            ["#!/bin/bash"].iter().chain(self.lines).map(|line| format!("{line}\n")).collect::<String>();
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, text.replace("ADDRESSES", &listeners)).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
        let from = file.path().to_str().unwrap();
        let to = format!("{}:{}", container.0, self.script);
        ok("docker", &["cp", from, &to]);
        container.wait_for(self.ready);
        assert!(container.log().out.contains(self.ready), "{}: not on standard output", self.name);
        write_a_record(&port, self.name);
    }
}

#[track_caller]
fn write_a_record(port: &Port, name: &str) {
    let mut wire = Wire::connect(&format!("127.0.0.1:{}", port.number()));
    wire.create_topic("orders", 1);
    assert_eq!(wire.produce("orders", 0, batch()).unwrap(), 0, "{name}");
}

#[test]
#[ignore = "slow, needs Docker"]
fn test_libraries_start_the_image() {
    images();
    STARTERS.iter().for_each(Starter::check);
}

#[test]
#[ignore = "slow, needs Docker, Python clients"]
fn testcontainers_for_python_starts_the_image_with_and_without_kraft() {
    images();
    // `with_kraft()` reads the tag as a version of Confluent Platform.
    let image = format!("{IMAGE}:8.1.0");
    ok("docker", &["tag", IMAGE, &image]);
    // The clean-up container of Testcontainers would have to be pulled.
    let said = run_long(
        client_command("containers.py").arg(&image).env("TESTCONTAINERS_RYUK_DISABLED", "true"),
        b"",
    );
    ok("docker", &["rmi", &image]);
    assert_eq!(said.ok(), "ok\n");
}

/// A Compose project of one of the files. Dropping it removes its volumes too.
struct Project {
    command: &'static [&'static str],
    file: String,
    port: Port,
}

impl Project {
    fn run(&self, args: &[&str]) -> Output {
        let name = format!("drave-packaging-{}", std::process::id());
        let own = ["--project-name", &name, "--file", &self.file];
        let line = [self.command, &own, args].concat();
        let mut command = Command::new(line[0]);
        command.args(&line[1..]).env("IMAGE", IMAGE).env("PORT", self.port.number().to_string());
        run(&mut command, b"")
    }

    /// Appends a record as soon as the topic exists, and returns its offset.
    fn produce(&self) -> i64 {
        let address = format!("127.0.0.1:{}", self.port.number());
        let has_login = self.file.contains("bitnami");
        let written = poll(|| {
            let mut wire = Wire::reach(&address).ok()?;
            if has_login {
                wire.authenticate("writer", "two").ok()?;
            }
            wire.produce("orders", 0, batch()).ok()
        });
        written.unwrap_or_else(|| panic!("{}: {}", self.file, self.run(&["logs"])))
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        self.run(&["down", "--volumes"]);
    }
}

#[test]
#[ignore = "slow, needs Docker"]
fn files_for_kafkas_images_need_only_another_image_line() {
    let command = compose_command();
    images();
    for name in ["apache", "confluent", "bitnami"] {
        let file = format!("{}/tests/packaging/{name}.yml", env!("CARGO_MANIFEST_DIR"));
        let project = Project { command, file, port: Port::reserve() };
        project.run(&["up", "--detach"]).ok();
        assert_eq!(project.produce(), 0, "{name}");
        if name == "bitnami" {
            let tool = ["exec", "-T", "kafka", "kafka-configs.sh", "--bootstrap-server", "localhost:9092"];
            let users = project.run(&[&tool[..], &["--describe", "--entity-type", "users"]].concat()).ok();
            assert!(users.contains("'writer' are SCRAM-SHA-256=iterations=4096"), "{users}");
        }
        project.run(&["down"]).ok();
        project.run(&["up", "--detach"]).ok();
        assert_eq!(project.produce(), 1, "{name}: the volume has the first record");
    }
}

#[test]
#[ignore = "slow, needs Docker"]
fn scripts_for_the_first_start_run_once() {
    images();
    let folder = tempfile::tempdir().unwrap();
    fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(folder.path().join("own.sh"), "echo own script runs").unwrap();
    let volume = format!("--volume={}:/docker-entrypoint-initdb.d", folder.path().display());
    let container = Container::start(&[&volume], &[]);
    container.wait_for("own script runs");
    container.wait_for(RUNNING);
    ok("docker", &["restart", &container.0]);
    let starts = || container.log().out.matches(RUNNING).count();
    wait_until("the second start", || starts() == 2);
    assert_eq!(container.log().out.matches("own script runs").count(), 1);
}

/// Without any setting, clients of this machine connect to the published port. A tool fails if the server is down.
#[test]
#[ignore = "slow, needs Docker"]
fn the_image_serves_without_settings() {
    images();
    let port = Port::reserve();
    let container = Container::start(&[&format!("--publish=127.0.0.1:{}:9092", port.number())], &[]);
    container.wait_for("ready on localhost:9092");
    write_a_record(&port, "no settings");
    let run_in = |args: &[&str]| run(Command::new("docker").args(["exec", &container.0]).args(args), b"");
    run_in(&["kafka-topics.sh", "--bootstrap-server", "localhost:9092", "--list"]).ok();
    run_in(&["nc", "-z", "localhost", "9092"]).ok();
    run_in(&["nc", "-z", "localhost", "9999"]).failed();
    run_in(&["kafka-topics.sh", "--bootstrap-server", "localhost:9999", "--list"]).failed();
    let small = ok("docker", &["run", "--rm", &format!("{IMAGE}:latest-static"), "--version"]);
    assert!(small.starts_with("drave "), "{small}");
}

/// A network of containers. Dropping it removes it.
struct Network(String);

impl Network {
    fn new(purpose: &str) -> Network {
        let name = format!("drave-{purpose}-{}", std::process::id());
        ok("docker", &["network", "create", &name]);
        Network(name)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let _ = Command::new("docker").args(["network", "rm", "--force", &self.0]).output();
    }
}

/// Containers with the names, variables and file systems of the pods in `packaging/kubernetes`.
struct Pods {
    network: Network,
    variables: Vec<String>,
}

impl Pods {
    fn new() -> Pods {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/kubernetes/settings.yaml");
        let text = fs::read_to_string(path).unwrap();
        let lines = text.lines().filter_map(|line| line.strip_prefix("  KAFKA_")?.split_once(": "));
        let variables = lines.map(|(name, value)| format!("--env=KAFKA_{name}={}", value.trim_matches('"')));
        Pods { network: Network::new("pods"), variables: variables.collect() }
    }

    /// Starts a pod with an empty disk.
    fn start(&self, number: usize) -> Container {
        let name = format!("drave-{number}.drave-nodes");
        let own = [
            format!("--network={}", self.network.0),
            format!("--network-alias={name}"),
            format!("--env=KAFKA_NODE_ID={number}"),
            format!("--env=KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://{name}:9092,CONTROLLER://{name}:9093"),
            "--volume=/var/lib/drave".to_owned(),
            "--read-only".to_owned(),
        ];
        let options: Vec<&str> = own.iter().chain(&self.variables).map(String::as_str).collect();
        Container::of(&format!("{IMAGE}:latest-static"), &options, &[])
    }

    /// Runs a tool in the network.
    fn run(&self, command: &[&str]) -> Output {
        let line = [&["run", "--rm", "--network", &self.network.0, IMAGE], command].concat();
        run(Command::new("docker").args(line), b"")
    }

    fn votes(&self) -> usize {
        let tool = ["kafka-metadata-quorum", "--bootstrap-server", "drave-0.drave-nodes:9092"];
        let members = members(&self.run(&[&tool[..], &["describe", "--replication"]].concat()).out);
        if members.iter().all(|member| member.votes) { members.len() } else { 0 }
    }
}

#[test]
#[ignore = "slow, needs Docker"]
fn pods_form_a_cluster_and_replace_a_lost_disk() {
    images();
    let pods = Pods::new();
    let mut nodes: Vec<Container> = (0..3).map(|number| pods.start(number)).collect();
    nodes.iter().for_each(|node| node.wait_for("ready on"));
    pods.run(&["drave", "topic", "create", "orders", "--bootstrap", "drave-0.drave-nodes:9092"]).ok();
    assert_eq!(pods.votes(), 3);
    nodes.remove(2);
    nodes.push(pods.start(2));
    nodes.push(pods.start(3));
    nodes.iter().for_each(|node| node.wait_for("ready on"));
    wait_until("the empty disk and the new pod have votes", || pods.votes() == 4);
}

/// Runs a command in the Debian system at `root`.
fn in_system(root: &Path, line: &str) -> Output {
    run(Command::new("chroot").arg(root).args(["sh", "-ec", line]), b"")
}

/// The package's file is named after its version, so that tests that run at the same time need different ones.
fn package(version: &str, folder: &Path) -> String {
    let program = folder.join("drave");
    // The test does not need the symbols of a debug build.
    ok("strip", &["-o", program.to_str().unwrap(), env!("CARGO_BIN_EXE_drave")]);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/deb.sh");
    let mut command = Command::new(script);
    command.env("DRAVE_BINARY", &program).envs(UNCOMPRESSED).env("DRAVE_VERSION", version);
    run(&mut command, b"").ok().trim().to_owned()
}

/// A Debian system with these packages in `folder`. It is a copy of a cached system, because debootstrap takes minutes.
fn debian_system(folder: &Path, packages: &str) -> PathBuf {
    require(&["debootstrap", "dpkg-deb"]);
    assert!(rustix::process::geteuid().is_root(), "this test needs root");
    let root = folder.join("system");
    let dir = root.to_str().unwrap();
    let archive = format!("{}/bookworm-{packages}.tar", cache_dir().display());
    let _alone = lock(format!("{archive}.lock"));
    fs::create_dir(&root).unwrap();
    if Path::new(&archive).exists() {
        ok("tar", &["--numeric-owner", "-C", dir, "-xf", &archive]);
    } else {
        ok("debootstrap", &["--variant=minbase", &format!("--include={packages}"), "bookworm", dir]);
        let partial = format!("{archive}.tmp");
        ok("tar", &["--numeric-owner", "--exclude=*.deb", "-C", dir, "-cf", &partial, "."]);
        fs::rename(partial, archive).unwrap();
    }
    root
}

/// Makes an image of the system at `root`.
fn make_system_image(root: &Path, name: &str) {
    require_engine();
    ok("sh", &["-ec", &format!("tar -C {} -c . | docker import - {name}", root.display())]);
}

#[test]
#[ignore = "slow, needs root, debootstrap"]
fn the_debian_package_keeps_the_records() {
    let folder = tempfile::tempdir().unwrap();
    let root = debian_system(folder.path(), "adduser");
    let install = |version: &str| {
        fs::copy(package(version, folder.path()), root.join("drave.deb")).unwrap();
        in_system(&root, "dpkg --install /drave.deb").ok();
    };
    let port = Port::reserve();
    let log = folder.path().join("log");
    install("1.0.0");
    let (mut server, mut wire) = serve(&root, &port, &log);
    wire.create_topic("orders", 1);
    assert_eq!(wire.produce("orders", 0, batch()).unwrap(), 0);
    server.terminate();
    fs::write(root.join("etc/drave/server.properties"), "log.dirs=/var/lib/drave\n").unwrap();
    install("1.0.1");
    let (mut server, mut wire) = serve(&root, &port, &log);
    assert_eq!(wire.produce("orders", 0, batch()).unwrap(), 1, "an upgrade keeps records and settings");
    server.terminate();
    in_system(&root, "dpkg --purge drave").ok();
    assert!(!root.join("usr/bin/drave").exists());
    assert!(root.join("var/lib/drave/orders-0").is_dir(), "a removal keeps the records");
}

/// Starts the server that is installed in `root`, with its output in the file `log`.
fn serve(root: &Path, port: &Port, log: &Path) -> (Running, Wire) {
    let mut command = Command::new("chroot");
    let own = format!("listeners=PLAINTEXT://127.0.0.1:{}", port.number());
    command.args(["--userspec=drave:drave", root.to_str().unwrap(), "/usr/bin/drave"]);
    command.args(["/etc/drave/server.properties", "--override", &own]);
    let running = Running::start(&mut command, log);
    let address = format!("127.0.0.1:{}", port.number());
    wait_until("the installed server", || Wire::reach(&address).is_ok());
    (running, Wire::connect(&address))
}

/// A Debian system in a container, with systemd as its first process.
struct SystemdMachine(Container);

impl SystemdMachine {
    /// `options` are for `docker run`.
    fn start(image: &str, options: &[&str]) -> SystemdMachine {
        // For its own mounts and control groups.
        let rights = ["--cap-add=SYS_ADMIN", "--security-opt=seccomp=unconfined", "--cgroupns=private"];
        let own = ["--tmpfs=/run", "--tmpfs=/run/lock", "--env=container=docker"];
        let machine =
            SystemdMachine(Container::of(image, &[&rights[..], &own, options].concat(), &["/sbin/init"]));
        let is_running = || machine.run("systemctl is-system-running").out.trim() == "running";
        wait_until("systemd", is_running);
        machine
    }

    fn run(&self, line: &str) -> Output {
        run(Command::new("docker").args(["exec", &self.0.0, "sh", "-ec", line]), b"")
    }

    fn install(&self, package: &str) -> String {
        ok("docker", &["cp", package, &format!("{}:/drave.deb", self.0.0)]);
        self.run("dpkg --install /drave.deb").ok()
    }

    fn records(&self) -> usize {
        self.run("drave consume orders --from start --exit").ok().lines().count()
    }
}

/// The package with the service of 0.2.0, whose /tmp systemd deletes at each stop.
fn package_with_private_tmp(folder: &Path) -> String {
    let files = folder.join("files");
    let old = folder.join("old.deb").to_str().unwrap().to_owned();
    ok("dpkg-deb", &["--raw-extract", &package("2.0.0", folder), files.to_str().unwrap()]);
    let unit = files.join("lib/systemd/system/drave.service");
    let text = fs::read_to_string(&unit).unwrap();
    assert!(!text.contains("PrivateTmp"));
    fs::write(&unit, text.replace("[Service]", "[Service]\nPrivateTmp=true")).unwrap();
    ok("dpkg-deb", &["--root-owner-group", "-Znone", "--build", files.to_str().unwrap(), &old]);
    old
}

#[test]
#[ignore = "slow, needs Docker, root, debootstrap"]
fn an_upgrade_keeps_records_in_the_private_tmp_of_the_old_service() {
    let folder = tempfile::tempdir().unwrap();
    let root = debian_system(folder.path(), SERVER_PACKAGES);
    let image = format!("{IMAGE}-systemd");
    make_system_image(&root, &image);
    let old = package_with_private_tmp(folder.path());
    let new = package("2.0.1", folder.path());
    for is_taken in [false, true] {
        let machine = SystemdMachine::start(&image, &[]);
        machine.install(&old);
        machine.run("sed -i 's|^log.dirs=.*|log.dirs=/tmp/records|' /etc/drave/server.properties").ok();
        machine.run("systemctl restart drave; drave topic create orders; seq 20 | drave produce orders").ok();
        if is_taken {
            machine.run("mkdir /tmp/records").ok();
        }
        let said = machine.install(&new);
        assert_eq!(machine.records(), 20, "{said}");
        if is_taken {
            assert!(said.contains("not restarted, because /tmp/records already exists"), "{said}");
            // As the package says.
            let lines = said.lines().filter_map(|line| line.strip_prefix("  "));
            let commands = lines.map(|line| match line.strip_prefix("in /etc/drave/server.properties") {
                Some(_) => "sed -i 's|/tmp/records|/var/lib/drave/records|' /etc/drave/server.properties",
                None => line,
            });
            machine.run(&commands.collect::<Vec<_>>().join("\n")).ok();
        }
        assert_eq!(machine.records(), 20, "{said}");
        machine.run("systemctl restart drave").ok();
        assert_eq!(machine.records(), 20, "a restart of the new service keeps them");
    }
    ok("docker", &["rmi", &image]);
}

/// The commands of docs/start/install.md that follow this build, with the names for this architecture.
fn first_commands(build: &str) -> Vec<String> {
    let page = include_str!("../docs/start/install.md");
    let (_, block) = page.split_once(&format!("$ {build}\n…\n")).expect("the page has the command");
    let (block, _) = block.split_once("```").expect("the block ends");
    let debian = if ARCH == "aarch64" { "arm64" } else { "amd64" };
    let samples =
        Sample::all(&format!("```console\n{block}").replace("x86_64", ARCH).replace("amd64", debian));
    samples.last().expect("the block has commands").check("hello\n");
    samples.into_iter().map(|sample| sample.command).collect()
}

/// The files of a release with this build. The script compresses the images, which takes minutes on a busy machine.
fn release(folder: &Path) -> PathBuf {
    let program = folder.join("drave");
    ok("strip", &["-o", program.to_str().unwrap(), env!("CARGO_BIN_EXE_drave")]);
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/release.sh"));
    script
        .arg(env!("CARGO_PKG_VERSION"))
        .arg(folder.join("release"))
        .env("DRAVE_BINARY", &program)
        .envs(UNCOMPRESSED);
    PathBuf::from(run_long(&mut script, b"").ok().trim())
}

#[test]
#[ignore = "slow, needs Docker, root, debootstrap"]
fn three_commands_lead_from_each_file_of_a_release_to_a_first_record() {
    let folder = tempfile::tempdir().unwrap();
    let root = debian_system(folder.path(), SERVER_PACKAGES);
    let files = release(folder.path());
    smoke_test(&files);
    let image = format!("{IMAGE}-debian");
    let files = files.to_str().unwrap();
    // The script has run the builds of the page, which write to `target`.
    fs::create_dir(root.join("release")).unwrap();
    ok("cp", &["--recursive", files, root.join("release/target").to_str().unwrap()]);
    make_system_image(&root, &image);
    let [install, produce, consume] = first_commands("packaging/deb.sh").try_into().unwrap();
    let machine = SystemdMachine::start(&image, &[]);
    machine.run("command -v cc cargo").failed();
    let lines = format!(
        "cd /release; {install}; {produce}; {consume}; man --version || true; ls /usr/share/man/man1/drave.1.gz"
    );
    let said = machine.run(&lines).ok();
    assert!(said.contains("\nhello\n"), "{said}");
    // A package that was removed and installed again runs as before, with its records.
    let lines = format!("cd /release; sudo apt-get remove --yes drave; {install}; {consume}");
    let said = machine.run(&lines).ok();
    assert!(said.contains("\nhello\n"), "{said}");
    machine.run("systemctl is-enabled drave").ok();
    drop(machine);

    let [unpack, serve, records] = first_commands("packaging/tarball.sh").try_into().unwrap();
    let lines = format!("cd /release; {unpack}; {serve} {records}; kill $!");
    let line = ["run", "--rm", &image, "sh", "-ec", &lines];
    assert_eq!(run(Command::new("docker").args(line), b"").ok(), "hello\n");

    let name = format!("drave-first-{}", std::process::id());
    let port = Port::reserve();
    let [serve, records] = first_commands("docker build --tag drave .").try_into().unwrap();
    // That build would pull a base image, and the Compose tests use its tag.
    let version = env!("CARGO_PKG_VERSION");
    let load = format!("docker load --input drave-{version}-image-{ARCH}.tar.gz");
    let serve = format!("{} drave:{version}", serve.strip_suffix(" drave").expect("it runs the built image"));
    let own = |line: &str| {
        line.replace("--name drave ", &format!("--name {name} "))
            .replace("exec drave ", &format!("exec {name} "))
    };
    let serve = own(&serve).replace("9092:", &format!("{}:", port.number())).replace(":9404:", "::");
    let lines = format!("cd {files}; {load}; {serve}; {}", own(&records));
    let said = run(Command::new("sh").args(["-ec", &lines]), b"");
    let _container = Container(name);
    assert!(said.ok().ends_with("\nhello\n"));
    ok("docker", &["rmi", &image]);
}

/// The other tests run the pods without Kubernetes, which alone reads these fields.
#[test]
fn pods_suit_a_restricted_namespace_and_large_volumes() {
    let manifest = include_str!("../packaging/kubernetes/nodes.yaml");
    for field in [
        "runAsNonRoot: true",
        "type: RuntimeDefault",
        "allowPrivilegeEscalation: false",
        "drop: [ALL]",
        "fsGroupChangePolicy: OnRootMismatch",
    ] {
        assert!(manifest.contains(field), "{field}");
    }
}

/// The check that precedes the publication of a release.
fn smoke_test(files: &Path) {
    let port = Port::reserve();
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/smoke-test.sh"));
    let said = run_long(script.arg(files).env("PORT", port.number().to_string()), b"").ok();
    // The archive, the package, two images, the wheel, the chart and the checksums.
    assert_eq!(said.matches("passed: ").count(), 7, "{said}");
}

#[test]
#[ignore = "needs python3"]
fn notices_require_a_licence_text_and_print_it_once() {
    let folder = tempfile::tempdir().unwrap();
    let write = |file: &str, text: &str| {
        let path = folder.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    for (name, dependencies) in [("drave", "library.path = '../library'"), ("library", "")] {
        write(
            &format!("{name}/Cargo.toml"),
            &format!("package.name = '{name}'\n[dependencies]\n{dependencies}"),
        );
        write(&format!("{name}/src/lib.rs"), "");
    }
    write("drave/packaging/notices.py", include_str!("../packaging/notices.py"));
    let line = "cd drave; cargo generate-lockfile --offline; python3 packaging/notices.py";
    let notices = || run(Command::new("sh").args(["-ec", line]).current_dir(folder.path()), b"");
    let terms = "Permission is granted to every test.";
    write("library/vendor/COPYING", terms);
    write("library/LICENSE", "MIT");
    let refusal = notices();
    assert!(refusal.err.contains("library has no licence text"), "{refusal}");
    refusal.failed();
    write("library/LICENSE", terms);
    let text = notices().ok();
    assert!(text.contains("library 0.0.0\n  [1] LICENSE\n  [1] vendor/COPYING\n"), "{text}");
    assert_eq!(text.matches(terms).count(), 1);
}
