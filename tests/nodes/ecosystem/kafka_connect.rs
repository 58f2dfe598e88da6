//! Kafka Connect copies a real log file through a topic, byte for byte, while the broker is killed. A distributed
//! worker keeps its state in compacted topics, from which its successor continues.

use crate::support::broker::Broker;
use crate::support::kafka::{tool, tool_command};
use crate::support::port::Port;
use crate::support::process::{Running, wait_until};
use crate::support::wire::Wire;
use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

/// Log files of this machine, if one of them exists.
const LOGS: &[&str] =
    &["/var/log/dpkg.log", "/var/log/pacman.log", "/var/log/dnf.log", "/var/log/apt/history.log"];

#[test]
#[ignore = "slow, needs Kafka applications, Kafka tools"]
fn a_log_file_passes_through_a_topic_unchanged() {
    let mut broker = Broker::start(&[]);
    let text = sample_log();
    let half = text[..text.len() / 2].rfind('\n').map_or(0, |at| at + 1);
    let source = broker.scratch().join("source.log");
    let sink = broker.scratch().join("sink.log");
    std::fs::write(&source, &text[..half]).unwrap();
    let mut connect = start_connect(&broker, &source, &sink);
    await_contents(&sink, &text[..half], &mut connect);
    broker.kill9();
    append(&source, &text[half..]);
    broker.restart();
    await_contents(&sink, &text, &mut connect);
}

#[test]
#[ignore = "slow, needs Kafka applications, Kafka tools"]
fn a_distributed_worker_continues_from_compacted_topics() {
    let broker = Broker::start_logging_compactions(&[("log.cleaner.backoff.ms", "100")]);
    let text = sample_log();
    let half = text[..text.len() / 2].rfind('\n').map_or(0, |at| at + 1);
    let [source, sink] = ["source.log", "sink.log"].map(|name| broker.scratch().join(name));
    std::fs::write(&source, "").unwrap();
    let mut first = Worker::start(&broker, "first", "");
    first.add("reader", "FileStreamSource", "topic", &source);
    first.add("writer", "FileStreamSink", "topics", &sink);
    // Several commits of the source's offsets: a segment closes with the next one.
    let lines = text[..half].split_inclusive('\n').collect::<Vec<_>>();
    let mut written = 0;
    for piece in lines.chunks(lines.len() / 5 + 1) {
        append(&source, &piece.concat());
        written += piece.iter().map(|line| line.len()).sum::<usize>();
        await_contents(&sink, &text[..written], &mut first.running);
    }
    wait_until("the source's offsets are compacted", || {
        broker.log().lines().any(|line| line.contains("compacted a log") && line.contains("connect-offsets"))
    });
    first.await_offset("reader", "position", half);
    first.await_offset("writer", "kafka_offset", lines.len());
    // SIGTERM can hang a worker, because two of its shutdown hooks race to stop its HTTP server.
    drop(first);
    append(&source, &text[half..]);
    let mut second = Worker::start(&broker, "second", "");
    await_contents(&sink, &text, &mut second.running);
}

#[test]
#[ignore = "slow, needs Kafka applications, Kafka tools"]
fn an_exactly_once_source_survives_the_death_of_its_worker() {
    let broker = Broker::start(&[]);
    let text = sample_log();
    let half = text[..text.len() / 2].rfind('\n').map_or(0, |at| at + 1);
    let source = broker.scratch().join("source.log");
    std::fs::write(&source, &text[..half]).unwrap();
    let exactly_once = "exactly.once.source.support=enabled\n";
    let mut first = Worker::start(&broker, "first", exactly_once);
    first.add("reader", "FileStreamSource", "topic", &source);
    let mut wire = Wire::connect(&broker.address());
    let written = |wire: &mut Wire| wire.end("lines").unwrap_or(0) as usize;
    wait_until("the first lines are written", || written(&mut wire) > 100);
    append(&source, &text[half..]);
    // Killed in the middle of its work.
    drop(first);
    let second = Worker::start(&broker, "second", exactly_once);
    wait_until("the other lines are written", || written(&mut wire) >= text.lines().count());
    let args = ["--topic", "lines", "--from-beginning", "--isolation-level", "read_committed"];
    let address = broker.address();
    let args = [&["--bootstrap-server", &address, "--timeout-ms", "10000"], &args[..]].concat();
    wait_until("the last line is committed", || {
        let found = tool("kafka-console-consumer", &args, "").out;
        assert!(found.len() <= text.len(), "lines were written twice");
        found == text
    });
    drop(second);
}

/// A distributed worker, which is configured over HTTP.
struct Worker {
    running: Running,
    port: Port,
}

impl Worker {
    /// `settings` are lines for its configuration.
    fn start(broker: &Broker, name: &str, settings: &str) -> Worker {
        let port = Port::reserve();
        let mut properties = format!(
            "bootstrap.servers={}
group.id=workers
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
listeners=http://127.0.0.1:{}
plugin.discovery=service_load
offset.flush.interval.ms=100
offset.storage.partitions=1
status.storage.partitions=1
",
            broker.address(),
            port.number(),
        );
        properties += settings;
        for topic in ["offset", "config", "status"] {
            properties += &format!(
                "{topic}.storage.topic=connect-{topic}s
{topic}.storage.replication.factor=1
{topic}.storage.segment.ms=200
{topic}.storage.min.cleanable.dirty.ratio=0.01
"
            );
        }
        let properties = write(broker.scratch(), &format!("{name}.properties"), &properties);
        let mut command = tool_command("connect-distributed");
        let log = broker.scratch().join(format!("{name}.log"));
        Worker { running: Running::start(command.arg(properties), &log), port }
    }

    /// Creates a connector, as soon as the worker accepts it.
    fn add(&mut self, name: &str, class: &str, topic_key: &str, file: &Path) {
        let body = format!(
            r#"{{"name": "{name}", "config": {{"connector.class": "{class}", "tasks.max": "1", "{topic_key}": "lines", "file": "{}"}}}}"#,
            file.display()
        );
        wait_until("the connector is created", || {
            assert!(!self.running.ended(), "Connect ended");
            let response = self.request("POST", "/connectors", &body).unwrap_or_default();
            response.starts_with("HTTP/1.1 201")
        });
    }

    /// Waits until a connector has committed this offset for its only partition.
    fn await_offset(&self, connector: &str, key: &str, offset: usize) {
        wait_until("the connector commits its offset", || {
            let response = self.request("GET", &format!("/connectors/{connector}/offsets"), "");
            response.is_ok_and(|response| response.contains(&format!(r#"{{"{key}":{offset}}}"#)))
        });
    }

    fn request(&self, method: &str, path: &str, body: &str) -> std::io::Result<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port.number()))?;
        let length = body.len();
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
             Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
        )?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    }
}

/// A log of this machine up to its last complete line, or a generated one.
fn sample_log() -> String {
    let texts = LOGS.iter().filter_map(|path| std::fs::read_to_string(path).ok());
    let made = || (0..5_000).map(|line| format!("line {line}: the service works as expected\n")).collect();
    let text: String = texts.max_by_key(String::len).filter(|text| text.len() > 10_000).unwrap_or_else(made);
    text[..text.rfind('\n').map_or(0, |at| at + 1)].to_owned()
}

fn append(path: &Path, text: &str) {
    let mut file: File = OpenOptions::new().append(true).open(path).unwrap();
    file.write_all(text.as_bytes()).unwrap();
}

fn await_contents(sink: &Path, text: &str, connect: &mut Running) {
    wait_until("all lines reach the sink", || {
        assert!(!connect.ended(), "Connect ended");
        std::fs::metadata(sink).is_ok_and(|sink| sink.len() >= text.len() as u64)
    });
    assert!(std::fs::read(sink).unwrap() == text.as_bytes(), "the sink differs from the source");
}

fn start_connect(broker: &Broker, source: &Path, sink: &Path) -> Running {
    let dir = broker.scratch();
    let worker = format!(
        "bootstrap.servers={}
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
offset.storage.file.filename={}
listeners=http://127.0.0.1:0
plugin.discovery=service_load
",
        broker.address(),
        dir.join("connect.offsets").display(),
    );
    let worker = write(dir, "worker.properties", &worker);
    let reader = write(dir, "reader.properties", &connector("FileStreamSource", "topic=lines", source));
    let writer = write(dir, "writer.properties", &connector("FileStreamSink", "topics=lines", sink));
    let mut command = tool_command("connect-standalone");
    Running::start(command.arg(worker).arg(reader).arg(writer), &dir.join("connect.log"))
}

fn connector(class: &str, topic: &str, file: &Path) -> String {
    format!("name={class}\nconnector.class={class}\ntasks.max=1\n{topic}\nfile={}\n", file.display())
}

fn write(dir: &Path, name: &str, text: &str) -> PathBuf {
    let path = dir.join(name);
    std::fs::write(&path, text).unwrap();
    path
}
