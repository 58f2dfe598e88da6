//! The steps of `docs/start/compose.md`: the first start, and the ways to reach the cluster.

use super::{Compose, FILE, IMAGE, NODES, SECURE, TIERED, make_store_image, port, service};
use crate::support::docker::{make_images, ok};
use crate::support::process::{Output, poll, run, wait_until};
use crate::support::sample::{Sample, blocks, section};
use crate::support::terminal::Terminal;
use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

const PAGE: &str = include_str!("../../docs/start/compose.md");
/// An address of this machine that is not published by default.
const OTHER_IP: &str = "127.0.0.2";

impl Compose {
    /// Runs a shell command with `docker compose exec`.
    pub fn inside(&self, node: i32, line: &str) -> Output {
        self.run(&["exec", "-T", &service(node), "sh", "-ec", line])
    }

    /// Runs a shell command in a new container on the cluster's network.
    fn beside(&self, line: &str) -> Output {
        let options = ["run", "--rm", "--network", &self.network(), IMAGE, "sh", "-ec", line];
        run(Command::new("docker").args(options), b"")
    }

    /// The addresses on this machine that lead to a node, sorted.
    fn published(&self, node: i32) -> Vec<String> {
        let table = ok("docker", &["port", &self.container(node)]);
        let mut addresses: Vec<_> =
            table.lines().map(|line| line.split_once(" -> ").unwrap().1.to_owned()).collect();
        addresses.sort();
        addresses
    }

    /// Opens the console link in the log of a node, and logs in with its key.
    fn open_console(&self, node: i32) {
        let link = poll(|| {
            let log = ok("docker", &["logs", &self.container(node)]);
            Some(log.rsplit_once("console: http://")?.1.split_whitespace().next()?.to_owned())
        });
        let link = link.expect("a link in the log");
        let (host, key) = link.split_once("/console/#key=").unwrap();
        let (url, body) = (format!("http://{host}/api/v1/session"), format!(r#"{{"key":"{key}"}}"#));
        let headers = ["-H", "Content-Type: application/json", "-H", "Sec-Fetch-Site: same-origin"];
        ok("curl", &[&headers[..], &["--noproxy", "*", "--fail", "--data", &body, &url]].concat());
    }

    /// Calls an SQS action on the published port of a node.
    fn sqs(&self, node: i32, action: &str, body: &str) -> String {
        let url = format!("http://localhost:{}", 9323 + node);
        let target = format!("X-Amz-Target: AmazonSQS.{action}");
        let headers = ["-H", "Content-Type: application/x-amz-json-1.0", "-H", &target];
        ok("curl", &[&headers[..], &["--noproxy", "*", "--fail", "--data", body, &url]].concat())
    }

    /// Types a command of the page in `folder`, and returns its output and its exit code.
    fn types(&self, folder: &Path, line: &str) -> (String, String) {
        const END: &str = "exit code of the sample: ";
        let compose = format!("{} --project-name {}", self.command.join(" "), self.project);
        let line = format!("{}; echo {END}$?", line.replace("docker compose", &compose));
        let mut command = Command::new("sh");
        command.args(["-c", &line]).current_dir(folder);
        let mut terminal = Terminal::start(command, 120);
        // Docker would pass an earlier Ctrl-D on to the container's terminal, which can echo it.
        terminal.await_text(END);
        let shown = terminal.finish("").ok();
        let (output, code) = shown.split_once(END).unwrap();
        (output.to_owned(), code.trim().to_owned())
    }

    /// Kills node 1, and waits until the others have taken over its work.
    fn lose_first_node(&self) {
        self.docker("kill", 1);
        wait_until("two nodes remain", || {
            let ready = self.inside(2, "drave ready --nodes 3");
            ready.err.contains("2 of 3 nodes") && self.inside(2, "drave ready").status.success()
        });
    }
}

/// Fills a directory with the last stage of the Dockerfile. It copies this build, so it needs no base image.
fn write_build_context(dir: &Path) {
    let (binary, root) = (dir.join("drave"), dir.join("default"));
    ok("strip", &["-o", binary.to_str().unwrap(), env!("CARGO_BIN_EXE_drave")]);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/image/root.sh");
    let line = [script, binary.to_str().unwrap(), root.to_str().unwrap(), "with-shell"];
    ok("sh", &[&["-c", r#"umask 022; exec "$0" "$@""#][..], &line].concat());
    fs::remove_file(binary).unwrap();
    let (_, stage) = include_str!("../../Dockerfile").rsplit_once("\nFROM ").unwrap();
    fs::write(dir.join("Dockerfile"), format!("FROM {}", stage.replace("--from=build ", ""))).unwrap();
}

#[test]
#[ignore = "slow, needs Docker, openssl"]
fn the_first_start_builds_the_image_without_a_pull_and_publishes_only_on_loopback() {
    let cluster = Compose::prepare(&[FILE], "");
    assert_eq!(ok("docker", &["images", "--quiet", &format!("{IMAGE}:latest")]), "");
    let context = tempfile::tempdir().unwrap();
    write_build_context(context.path());
    let up = cluster.run(&["--project-directory", context.path().to_str().unwrap(), "up", "--detach"]);
    let said = format!("{}{}", up.out, up.err).to_lowercase();
    assert!(up.status.success() && !said.contains("pull"), "{up}");
    cluster.until_healthy();
    for node in NODES {
        let ports = [8080 + node, port(node).into(), 9323 + node, 9403 + node];
        assert_eq!(cluster.published(node), ports.map(|port| format!("127.0.0.1:{port}")));
        assert!(TcpStream::connect((OTHER_IP, port(node))).is_err());
    }
    // A start script gets SIGTERM if the cluster is stopped at once. As process 1, it would go on.
    let script = cluster.run(&["run", "--rm", "-T", "node1", "sh", "-c", "kill -s TERM $$; echo ignored"]);
    assert_eq!((script.status.code(), script.out.trim()), (Some(143), ""), "{script}");
}

#[test]
#[ignore = "slow, needs Docker, openssl"]
fn the_samples_of_the_tutorial_show_their_output() {
    let cluster = Compose::prepare(&[FILE], "");
    make_images(IMAGE);
    let folder = tempfile::tempdir().unwrap();
    fs::copy(FILE, folder.path().join("docker-compose.yml")).unwrap();
    let samples = Sample::all(PAGE);
    assert_eq!(samples.len(), 17);
    for sample in samples {
        if sample.command.ends_with(" app") {
            fs::write(folder.path().join("docker-compose.override.yml"), blocks(PAGE, "yaml")[0]).unwrap();
        }
        let types = || cluster.types(folder.path(), &sample.command);
        // The nodes learn of a change one after the other.
        let settled = if sample.command.ends_with("drave status") {
            poll(|| Some(types()).filter(|(output, _)| sample.is_shown(output)))
        } else {
            None
        };
        let (output, code) = settled.unwrap_or_else(types);
        sample.check(&output);
        let expected = if sample.output.starts_with("unhealthy") { "1" } else { "0" };
        assert_eq!(code, expected, "{}: {output}", sample.command);
    }
}

#[test]
#[ignore = "slow, needs Docker, openssl"]
fn the_samples_for_a_secured_cluster_end_with_a_working_context() {
    let cluster = Compose::prepare(&[FILE, SECURE], "");
    make_images(IMAGE);
    let clone = tempfile::tempdir().unwrap();
    let copy = r#"cd "$0"; cp -r --parents docker-compose*.yml docs/certificates.sh packaging/compose "$1"; ln -s "$2" "$1""#;
    let places = [env!("CARGO_MANIFEST_DIR"), clone.path().to_str().unwrap(), env!("CARGO_BIN_EXE_drave")];
    ok("sh", &[&["-ec", copy][..], &places].concat());
    let text = section(include_str!("../../docs/operate/security.md"), "Three nodes in containers")
        .replace('…', "secret");
    fs::write(clone.path().join("admin.properties"), blocks(&text, "properties")[0]).unwrap();
    let commands = blocks(&text, "sh").concat().replace(" up\n", " up --detach\n");
    let check =
        "drave ready --nodes 3 --wait 2m --context secure; drave topic create orders --context secure";
    let (output, code) = cluster.types(
        clone.path(),
        &format!("(set -e; export PATH=$PWD:$PATH XDG_CONFIG_HOME=$PWD/settings\n{commands}{check})"),
    );
    assert_eq!(code, "0", "{output}");
}

#[test]
#[ignore = "slow, needs Docker, curl, openssl"]
fn commands_and_consoles_work_inside_and_beside_the_nodes_also_without_the_first() {
    let cluster = Compose::up(&[FILE]);
    cluster.inside(1, "drave ready --nodes 3 --in-sync --wait 2m; drave status").ok();
    cluster.inside(2, "drave topic create orders --partitions 3; echo one | drave produce orders").ok();
    assert_eq!(cluster.inside(3, "drave consume orders --group billing --from start --exit").ok(), "one\n");
    assert!(cluster.inside(1, "drave group list").ok().contains("billing"));
    NODES.into_iter().for_each(|node| cluster.open_console(node));
    cluster.sqs(1, "CreateQueue", r#"{"QueueName":"mails"}"#);
    cluster.sqs(1, "SendMessage", r#"{"QueueUrl":"mails","MessageBody":"hello"}"#);
    let queue = r#"{"QueueUrl":"mails","WaitTimeSeconds":20}"#;
    wait_until("the message arrives", || cluster.sqs(3, "ReceiveMessage", queue).contains("hello"));

    let all = "--bootstrap node1:19092,node2:19092,node3:19092";
    let read = format!("drave consume orders --from start --exit {all} | sort");
    assert_eq!(cluster.beside(&read).ok(), "one\n");
    let wrong = cluster.beside("drave consume orders --from start --exit --bootstrap node1:9092").failed();
    assert!(wrong.contains("advertises it to clients of node1:9092"), "{wrong}");
    // Scrapers on the network use the same port for every node.
    cluster.beside("for node in 1 2 3; do nc -z node$node 9404; done").ok();

    cluster.lose_first_node();
    cluster.inside(2, "echo two | drave produce orders").ok();
    assert_eq!(cluster.beside(&read).ok(), "one\ntwo\n");
    let status = cluster.inside(3, "drave status").failed();
    assert!(status.contains("node 1"), "{status}");
    cluster.open_console(2);
    cluster.open_console(3);
}

#[test]
#[ignore = "slow, needs Docker, S3 servers, openssl"]
fn both_overlays_serve_another_address_and_commands_inside_the_nodes() {
    make_store_image();
    let cluster = Compose::prepare(&[FILE, SECURE, TIERED], OTHER_IP);
    cluster.start();
    for node in NODES {
        let local = [8080 + node, 9323 + node, 9403 + node].map(|port| format!("127.0.0.1:{port}"));
        assert_eq!(cluster.published(node), [&local[..], &[format!("{OTHER_IP}:{}", port(node))]].concat());
    }
    cluster.inside(1, "drave ready --nodes 3 --in-sync --wait 2m; drave topic create orders").ok();
    wait_until("the store has started", || cluster.inside(2, "drave backup create").status.success());
    wait_until("no problem is reported", || cluster.inside(3, "drave status").status.success());

    let settings = cluster.certificates.path().join("admin.properties");
    let lines = [
        "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nssl.truststore.type=PEM".to_owned(),
        format!("ssl.truststore.location={}", cluster.certificates.path().join("ca.pem").display()),
        format!(
            r#"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="{}";"#,
            super::ADMIN_PASSWORD
        ),
    ];
    fs::write(&settings, lines.join("\n")).unwrap();
    let from_outside = |words: &str, input: &[u8]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_drave"));
        command.args(words.split(' ')).args(["--bootstrap", &format!("{OTHER_IP}:{}", port(2))]);
        run(command.arg("--command-config").arg(&settings), input).ok()
    };
    from_outside("produce orders", b"one\n");
    let nodes = from_outside("node list", b"");
    assert_eq!(nodes.matches(OTHER_IP).count(), NODES.len(), "{nodes}");

    cluster.lose_first_node();
    from_outside("produce orders", b"two\n");
    assert_eq!(cluster.inside(2, "drave consume orders --from start --exit").ok(), "one\ntwo\n");
}
