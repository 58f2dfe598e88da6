//! Runs the cluster of `docker-compose.yml` with clients on this machine, and lets containers fail.

#[path = "compose/first_steps.rs"]
mod first_steps;
mod support;

use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use rustix::process::nice;
use std::fs::File;
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;
use support::docker::{compose_command, make_images, ok};
use support::kafka::tool_command;
use support::lock::lock;
use support::process::{Output, Running, poll, require, run, wait_until};
use support::quorum_table::members;
use support::survivors::Survivors;
use support::wire::{Wire, batch};
use tempfile::{NamedTempFile, TempDir};

const METADATA: i16 = 12;
const IMAGE: &str = "drave";
const NODES: [i32; 3] = [1, 2, 3];

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docker-compose.yml");
const SECURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docker-compose.secure.yml");
const TIERED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docker-compose.tiered.yml");
/// Built locally, so that no image has to be pulled.
const STORE_IMAGE: &str = "drave-test-store";
const SMALL_DISKS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compose/small-disks.yml");

/// Waits until no other test uses the fixed ports of the file. Fails if another program does.
fn reserve_ports() -> File {
    let reservation = lock(std::env::temp_dir().join("drave-test-compose"));
    for port in NODES.map(port).into_iter().chain(9404..=9406).chain(8081..=8083).chain(9324..=9326) {
        assert!(
            TcpListener::bind(("0.0.0.0", port)).is_ok(),
            "docker-compose.yml needs port {port}, which is in use"
        );
    }
    reservation
}

/// Compose builds services in parallel, and two builds of one tag collide.
#[test]
fn one_service_builds_the_image() {
    let file = std::fs::read_to_string(FILE).unwrap();
    let (shared, services) = file.split_once("\nservices:").unwrap();
    let builds = |part: &str| part.lines().filter(|line| line.trim_start().starts_with("build:")).count();
    assert_eq!((builds(shared), builds(services)), (0, 1));
}

/// The workspace with empty crates, which the Dockerfile compiles first.
fn skeleton() -> TempDir {
    let (root, dir) = (env!("CARGO_MANIFEST_DIR"), tempfile::tempdir().unwrap());
    let script = format!("{root}/packaging/image/skeleton.sh");
    run(Command::new(script).arg(dir.path()).current_dir(root), b"").ok();
    dir
}

/// The skeleton saves time only if it needs the same crates with the same features.
#[test]
#[ignore = "needs cargo"]
fn the_cached_layer_of_the_image_contains_all_dependencies() {
    let crates = |workspace: &str| {
        let manifest = format!("--manifest-path={workspace}/Cargo.toml");
        ok("cargo", &["tree", "--locked", "--edges=no-dev", "--format={lib} {f}", &manifest])
    };
    assert_eq!(crates(skeleton().path().to_str().unwrap()), crates(env!("CARGO_MANIFEST_DIR")));
}

#[test]
fn the_cached_layer_of_the_image_contains_no_source() {
    let dir = skeleton();
    let skeleton = dir.path().to_str().unwrap();
    assert!(dir.path().join(".cargo/config.toml").exists(), "other compiler flags would rebuild everything");
    let sources = ok("find", &[skeleton, "-name", "*.rs", "-size", "+20c", "-printf", "%P\n"]);
    assert_eq!(sources, "raft/histogram/src/lib.rs");
}

#[test]
#[ignore = "slow, needs Kafka tools, Python clients, Docker, openssl"]
fn clients_lose_duplicate_and_reorder_nothing_while_containers_fail() {
    let cluster = Compose::up(&[FILE, SMALL_DISKS]);
    cluster.keep_disks();
    let survivors = with_least_priority(|| Survivors::start(&NODES.map(address).join(",")));
    for (name, failure) in FAILURES {
        survivors.endure(name, || failure(&cluster));
    }
    survivors.end();
}

#[test]
#[ignore = "slow, needs Kafka tools, Docker, openssl"]
fn the_java_clients_continue_through_restarts_of_all_nodes() {
    const RECORDS: usize = 12_000;
    let cluster = Compose::up(&[FILE]);
    cluster.create_topic(KEPT);
    let dir = tempfile::tempdir().unwrap();
    let start = |tool: &str, args: String| {
        let mut command = tool_command(tool);
        command.args(["--bootstrap-server", &NODES.map(address).join(","), "--topic", KEPT]);
        with_least_priority(|| Running::start(command.args(args.split(' ')), &dir.path().join(tool)))
    };
    let consumer = start("kafka-console-consumer", "--group readers --from-beginning".into());
    let load = format!("--num-records {RECORDS} --throughput 200 --payload-monotonic");
    let mut producer = start("kafka-producer-perf-test", load);
    let consumed = || Vec::from_iter(consumer.said().lines().filter_map(|line| line.parse::<usize>().ok()));
    for restart in 1..=3 {
        wait_until("further records", || consumed().len() > restart * RECORDS / 4);
        cluster.compose(&["stop"]);
        cluster.compose(&["start"]);
    }
    wait_until("the end of the producer", || producer.ended());
    assert!(producer.said().contains(&format!("{RECORDS} records sent")), "{}", producer.said());
    wait_until("the last record", || consumed().contains(&(RECORDS - 1)));
    assert_eq!(consumed().into_iter().enumerate().find(|(nth, value)| nth != value), None);
}

#[test]
#[ignore = "slow, needs Docker, openssl"]
fn data_survives_new_containers_and_the_loss_of_one_volume() {
    let cluster = Compose::up(&[FILE]);
    cluster.create_topic(KEPT);
    assert_eq!(cluster.produce(), 0);
    for (offset, commands) in [(1, [&["stop"][..], &["start"]]), (2, [&["down"], &["up", "--detach"]])] {
        commands.iter().for_each(|command| cluster.compose(command));
        cluster.all_in_sync();
        assert_eq!(cluster.produce(), offset, "the acknowledged records are still there");
    }
    cluster.lose_volume(LOST);
    cluster.all_in_sync();
    assert_eq!(cluster.produce(), 3);
    cluster.until_three_votes(LOST);
    // Two of three voters form a majority only if the lost vote was replaced.
    cluster.docker("kill", other(LOST));
    cluster.create_topic("decided-by-two");
}

#[test]
#[ignore = "slow, needs Kafka tools, Python clients, Docker, openssl"]
fn a_cluster_with_certificates_and_users_survives_the_loss_of_a_node() {
    let cluster = Compose::up(&[FILE, SECURE]);
    cluster.inside(1, "drave ready --nodes 3 --in-sync --wait 2m; drave status").ok();
    let login = format!(
        r#"{{"protocol": "SASL_SSL", "mechanism": "PLAIN", "username": "admin", "password": "{ADMIN_PASSWORD}", "ca": "{}"}}"#,
        cluster.certificates.path().join("ca.pem").display()
    );
    let bootstrap = NODES.map(|node| address(node).replace("127.0.0.1", "localhost")).join(",");
    let survivors = with_least_priority(|| Survivors::with_login(&bootstrap, &login));
    survivors.endure("a node is killed", || {
        cluster.docker("kill", LOST);
        cluster.docker("start", LOST);
    });
    survivors.end();
}

#[test]
#[ignore = "slow, needs Docker, S3 servers, openssl"]
fn the_cluster_with_an_object_store_is_restored_after_the_loss_of_all_volumes() {
    make_store_image();
    let cluster = Compose::up(&[FILE, TIERED]);
    let drave = |words: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_drave"));
        run(command.args(words.split(' ')).args(["--bootstrap", &address(1)]), b"")
    };
    cluster.create_topic(KEPT);
    cluster.produce();
    wait_until("the store has started", || cluster.inside(1, "drave backup create").status.success());
    cluster.compose(&["rm", "--force", "--stop", "node1", "node2", "node3"]);
    for node in NODES {
        ok("docker", &["volume", "rm", &format!("{}_{}", cluster.project, service(node))]);
    }
    cluster.compose(&["up", "--detach"]);
    wait_until("three nodes serve", || drave("ready --nodes 3").status.success());
    drave("backup restore --yes").ok();
    assert_eq!(cluster.produce(), 1);
    assert_eq!(drave(&format!("consume {KEPT} --from start --exit")).ok().lines().count(), 2);
}

fn make_store_image() {
    let weed = support::s3::find("weed");
    let root = tempfile::tempdir().unwrap();
    let build = r#"cd "$0"; mkdir -p usr/bin tmp; cp "$1" usr/bin; cp -L --parents /lib*/ld-linux* .; tar c . | docker import - "$2""#;
    ok("sh", &["-ec", build, root.path().to_str().unwrap(), weed.to_str().unwrap(), STORE_IMAGE]);
}

/// Starts processes with the lowest priority. All containers together may get only the CPU share of one process outside
/// of them, and clients at full speed would starve the nodes.
fn with_least_priority<T: Send>(start: impl FnOnce() -> T + Send) -> T {
    let start = || nice(19).map(|_| start());
    std::thread::scope(|scope| scope.spawn(start).join()).expect("no panic").expect("priority can be lowered")
}

/// The node that loses its volume, and a topic that must survive.
const LOST: i32 = 2;
const KEPT: &str = "survive-volumes";
const ADMIN_PASSWORD: &str = "not a secret";

type Failure = (&'static str, fn(&Compose));

const FAILURES: &[Failure] = &[
    ("nothing", |cluster| cluster.all_in_sync()),
    ("a leader is killed", |cluster| {
        let leader = cluster.leader();
        cluster.docker("kill", leader);
        cluster.until_other_leader(leader);
        cluster.docker("start", leader);
        cluster.all_in_sync();
    }),
    ("the controller is killed", |cluster| {
        let controller = cluster.controller();
        cluster.docker("kill", controller);
        cluster.until_other_controller(controller);
        cluster.docker("start", controller);
        cluster.all_in_sync();
    }),
    ("a leader freezes until it is replaced", |cluster| {
        let leader = cluster.leader();
        cluster.pause(leader);
        cluster.until_other_leader(leader);
        cluster.docker("unpause", leader);
        cluster.all_in_sync();
    }),
    ("a leader is cut off until it is replaced", |cluster| {
        let leader = cluster.leader();
        cluster.cut(leader);
        cluster.until_other_leader(leader);
        cluster.join(leader);
        cluster.all_in_sync();
    }),
    ("the controller is cut off until it is replaced", |cluster| {
        let controller = cluster.controller();
        cluster.cut(controller);
        cluster.until_other_controller(controller);
        cluster.join(controller);
        cluster.all_in_sync();
    }),
    ("rolling restart", |cluster| {
        for node in NODES {
            cluster.docker("restart", node);
            cluster.all_in_sync();
        }
    }),
    ("a new container has another address", |cluster| {
        let node = cluster.leader();
        let before = cluster.ip(node);
        cluster.compose(&["rm", "--force", "--stop", &service(node)]);
        cluster.take_the_free_address();
        cluster.compose(&["up", "--detach", &service(node)]);
        assert_ne!(cluster.ip(node), before);
        cluster.all_in_sync();
    }),
    ("a disk is full", |cluster| {
        cluster.put_ballast(FULL, MORE_THAN_FITS);
        cluster.until(other(FULL), "others lead its partitions", |seen| {
            // Coordinators stay: the disk has a reserve for their records.
            seen.topics
                .iter()
                .filter(|topic| !topic.is_internal)
                .flat_map(|topic| &topic.partitions)
                .all(|partition| is_led_by_another(partition, FULL))
                .then_some(())
        });
    }),
    ("the disk has room again", |cluster| {
        cluster.put_ballast(FULL, 0);
        cluster.all_in_sync();
    }),
];

/// The node whose disk becomes full.
const FULL: i32 = 2;
/// In bytes. `tests/compose/small-disks.yml` sets the size of the disks.
const MORE_THAN_FITS: u64 = 1 << 30;

/// The port for clients on this machine.
fn port(node: i32) -> u16 {
    9091 + node as u16
}

fn address(node: i32) -> String {
    format!("localhost:{}", port(node))
}

fn service(node: i32) -> String {
    format!("node{node}")
}

/// Another of the three nodes.
fn other(node: i32) -> i32 {
    node % 3 + 1
}

/// A Compose project with its containers, network and volumes. Dropping it removes them.
struct Compose {
    command: &'static [&'static str],
    project: String,
    files: &'static [&'static str],
    /// `DRAVE_HOST_IP`; empty for the default.
    host_ip: &'static str,
    /// The temporary name of an earlier image `drave`, which gets its name back at the end.
    earlier_image: Option<String>,
    /// For `docker-compose.secure.yml`.
    certificates: TempDir,
    _ports: File,
}

impl Compose {
    fn up(files: &'static [&'static str]) -> Compose {
        let cluster = Compose::prepare(files, "");
        cluster.start();
        cluster
    }

    /// A project without containers and without an image.
    fn prepare(files: &'static [&'static str], host_ip: &'static str) -> Compose {
        require(&["openssl"]);
        let (command, _ports) = (compose_command(), reserve_ports());
        let project = format!("drave-test-{}", std::process::id());
        let certificates = tempfile::tempdir().unwrap();
        let create = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/certificates.sh");
        let mut script = Command::new("bash");
        script.arg(create).arg(certificates.path()).args(NODES.map(service));
        run(script.env("DRAVE_HOST_IP", host_ip), b"").ok();
        let has_image = !ok("docker", &["images", "--quiet", &format!("{IMAGE}:latest")]).is_empty();
        let earlier_image = has_image.then(|| format!("{IMAGE}:before-{project}"));
        if let Some(name) = &earlier_image {
            ok("docker", &["tag", IMAGE, name]);
            ok("docker", &["rmi", IMAGE]);
        }
        Compose { command, project, files, host_ip, earlier_image, certificates, _ports }
    }

    fn start(&self) {
        make_images(IMAGE);
        self.compose(&["up", "--detach"]);
        self.until_healthy();
    }

    fn until_healthy(&self) {
        wait_until("healthy containers", || {
            self.containers(&["--filter", "health=healthy"]).lines().count() == NODES.len()
        });
    }

    /// Replaces the container and the volume of a node.
    fn lose_volume(&self, node: i32) {
        self.compose(&["rm", "--force", "--stop", &service(node)]);
        ok("docker", &["volume", "rm", &format!("{}_{}", self.project, service(node))]);
        self.compose(&["up", "--detach", &service(node)]);
    }

    /// Waits until the new directory of a node has the only vote of this node.
    fn until_three_votes(&self, node: i32) {
        let tool = ["exec", &self.container(other(node)), "kafka-metadata-quorum.sh", "--bootstrap-server"];
        let describe = [&tool[..], &["localhost:19092", "describe", "--replication"]].concat();
        wait_until("three votes", || {
            let members = members(&ok("docker", &describe));
            members.len() == NODES.len() && members.iter().all(|member| member.votes)
        });
    }

    /// Creates a topic, which takes a majority of the voters.
    fn create_topic(&self, name: &str) {
        let made = poll(|| {
            let node = NODES.into_iter().find(|node| metadata(*node).is_some())?;
            std::panic::catch_unwind(|| Wire::connect(&address(node)).create_topic(name, 1)).ok()
        });
        assert!(made.is_some(), "the topic was not created");
    }

    /// Appends a record and returns its offset.
    fn produce(&self) -> i64 {
        let acknowledged = poll(|| {
            let leader = leader(&metadata(1)?)?;
            Wire::reach(&address(leader)).ok()?.produce(KEPT, 0, batch()).ok()
        });
        acknowledged.expect("a record is acknowledged")
    }

    fn keeper(&self) -> String {
        format!("{}-keeper", self.project)
    }

    /// Mounts all disks in one more container: a tmpfs volume loses its data with its last container.
    fn keep_disks(&self) {
        let disks = NODES.map(|node| format!("--volume={}_{}:/disks/{node}", self.project, service(node)));
        let disks: Vec<&str> = disks.iter().map(String::as_str).collect();
        ok("docker", &[&["run", "--detach", "--name", &self.keeper()], &disks[..], &[IMAGE]].concat());
    }

    /// Puts a file of this size, or as much as fits, on the disk of a node.
    fn put_ballast(&self, node: i32, bytes: u64) {
        let file = NamedTempFile::new().unwrap();
        file.as_file().set_len(bytes).unwrap();
        let from = file.path().display().to_string();
        let to = format!("{}:/disks/{node}/ballast", self.keeper());
        let copied = run(Command::new("docker").args(["cp", &from, &to]), b"");
        assert_eq!(copied.status.success(), bytes == 0, "{copied}");
    }

    #[track_caller]
    fn compose(&self, args: &[&str]) {
        self.run(args).ok();
    }

    fn run(&self, args: &[&str]) -> Output {
        let line = self.command_line(args);
        let mut command = Command::new(&line[0]);
        command.env("CERTIFICATES", self.certificates.path()).env("ADMIN_PASSWORD", ADMIN_PASSWORD);
        run(command.env("STORE_IMAGE", STORE_IMAGE).env("DRAVE_HOST_IP", self.host_ip).args(&line[1..]), b"")
    }

    /// A Compose command for this project.
    fn command_line(&self, args: &[&str]) -> Vec<String> {
        let files: Vec<&str> = self.files.iter().flat_map(|file| ["--file", *file]).collect();
        let own = ["--project-name", &self.project];
        [self.command, &own, &files, args].concat().into_iter().map(str::to_owned).collect()
    }

    /// Runs a Docker command on the container of a node.
    #[track_caller]
    fn docker(&self, what: &str, node: i32) {
        ok("docker", &[what, &self.container(node)]);
    }

    /// Retries, because the engine may fail to freeze a process on a busy machine.
    fn pause(&self, node: i32) {
        let pause = || run(Command::new("docker").args(["pause", &self.container(node)]), b"");
        wait_until("a frozen container", || pause().status.success());
    }

    fn container(&self, node: i32) -> String {
        self.containers(&["--filter", &format!("label=com.docker.compose.service={}", service(node))])
    }

    fn containers(&self, filters: &[&str]) -> String {
        let own = format!("label=com.docker.compose.project={}", self.project);
        ok("docker", &[&["ps", "--all", "--quiet", "--filter", &own], filters].concat())
    }

    fn network(&self) -> String {
        format!("{}_drave", self.project)
    }

    fn ip(&self, node: i32) -> String {
        let format = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
        ok("docker", &["inspect", "--format", format, &self.container(node)])
    }

    fn cut(&self, node: i32) {
        ok("docker", &["network", "disconnect", &self.network(), &self.container(node)]);
    }

    /// Undoes `cut`, including the host name of the node.
    fn join(&self, node: i32) {
        let network = self.network();
        let container = self.container(node);
        ok("docker", &["network", "connect", "--alias", &service(node), &network, &container]);
    }

    fn guest(&self) -> String {
        format!("{}-guest", self.project)
    }

    /// Starts another container, which gets the address that a node had.
    fn take_the_free_address(&self) {
        ok("docker", &["run", "--detach", "--name", &self.guest(), "--network", &self.network(), IMAGE]);
    }

    /// Waits until `wanted` finds its result in the metadata of a node.
    fn until<T>(&self, node: i32, what: &str, wanted: impl Fn(&MetadataResponse) -> Option<T>) -> T {
        let found = poll(|| wanted(&metadata(node)?));
        found.unwrap_or_else(|| panic!("node {node}: {what}: {:?}", metadata(node)))
    }

    fn leader(&self) -> i32 {
        self.until(1, "a leader", leader)
    }

    fn until_other_leader(&self, before: i32) {
        self.until(other(before), "another leader", |seen| leader(seen).filter(|leader| *leader != before));
    }

    fn controller(&self) -> i32 {
        self.until(1, "a controller", controller)
    }

    fn until_other_controller(&self, before: i32) {
        let wanted = |seen: &MetadataResponse| controller(seen).filter(|id| *id != before);
        self.until(other(before), "another controller", wanted);
    }

    /// Waits until every node reports all replicas in sync.
    fn all_in_sync(&self) {
        for node in NODES {
            self.until(node, "all in sync", |seen| {
                let mut partitions = seen.topics.iter().flat_map(|topic| &topic.partitions);
                partitions.all(|partition| partition.isr_nodes.len() == NODES.len()).then_some(())
            });
        }
    }
}

impl Drop for Compose {
    fn drop(&mut self) {
        if std::thread::panicking() {
            NODES
                .iter()
                .for_each(|node| attempt(&["docker", "logs", "--tail", "200", &self.container(*node)]));
        }
        // The network and the volumes can only be removed without containers.
        let guests = [self.guest(), self.keeper()];
        let _ = Command::new("docker").args(["rm", "--force", "--volumes"]).args(guests).output();
        report(&self.run(&["down", "--volumes"]));
        attempt(&["docker", "rmi", IMAGE]);
        if let Some(name) = &self.earlier_image {
            attempt(&["docker", "tag", name, IMAGE]);
            attempt(&["docker", "rmi", name]);
        }
    }
}

/// Runs a clean-up command. Its output is shown if it or the test failed.
fn attempt(command: &[&str]) {
    report(&run(Command::new(command[0]).args(&command[1..]), b""));
}

fn report(out: &Output) {
    if !out.status.success() || std::thread::panicking() {
        eprintln!("{out}");
    }
}

/// The metadata of all topics, if the node answers.
fn metadata(node: i32) -> Option<MetadataResponse> {
    let mut wire = Wire::reach(&address(node)).ok()?;
    // Docker accepts connections even for a container that it cannot reach.
    wire.socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    wire.try_call(METADATA, &MetadataRequest::default().with_topics(None)).ok()
}

/// The leader of the first partition that a producer writes to.
fn leader(seen: &MetadataResponse) -> Option<i32> {
    let wanted = |name: &str| name.starts_with("survive-");
    let topic = seen.topics.iter().find(|topic| topic.name.as_ref().is_some_and(|name| wanted(name)))?;
    let first = topic.partitions.iter().find(|partition| partition.partition_index == 0)?;
    Some(first.leader_id.0).filter(|id| *id > 0)
}

/// The node may stay in the ISR of partitions without new records.
fn is_led_by_another(partition: &MetadataResponsePartition, node: i32) -> bool {
    ![-1, node].contains(&partition.leader_id.0)
}

fn controller(seen: &MetadataResponse) -> Option<i32> {
    Some(seen.controller_id.0).filter(|id| *id > 0)
}
