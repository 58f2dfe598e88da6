//! Clients send their metrics to the broker, which forwards them to a receiver (KIP-714).

use crate::support::broker::Broker;
use crate::support::kafka::tool_command;
use crate::support::process::{Running, hang_limit, wait_until};
use crate::support::python::python;
use crate::support::wire::{Wire, text};
use bytes::Bytes;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, IncrementalAlterConfigsRequest,
    PushTelemetryRequest,
};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};
use storage::compress::{Codec, compress};

const ZSTD: i8 = 4;
/// The resource type of a subscription (KIP-714).
const CLIENT_METRICS: i8 = 16;

const ACCEPTED: &str = "200 OK\r\n";
const BUSY: &str = "503 Service Unavailable\r\nRetry-After: 1\r\n";
const REFUSED: &str = "400 Bad Request\r\n";

/// An HTTP server for metrics in the format of OTLP. It gives these answers first, and accepts later requests.
fn collector(first: &'static [&'static str]) -> (String, Receiver<Vec<u8>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let (sender, bodies) = channel();
    std::thread::spawn(move || {
        let answers = first.iter().copied().chain(std::iter::repeat(ACCEPTED));
        listener
            .incoming()
            .zip(answers)
            .try_for_each(|(stream, answer)| accept(stream.ok()?, answer, &sender))
    });
    (address, bodies)
}

fn accept(stream: TcpStream, answer: &str, bodies: &Sender<Vec<u8>>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        reader.read_line(&mut head).ok()?;
    }
    assert!(head.starts_with("POST /v1/metrics HTTP/1.1\r\n"), "{head}");
    let head = head.to_lowercase();
    assert!(head.contains("content-type: application/x-protobuf"), "{head}");
    let length = head.split("content-length: ").nth(1)?.lines().next()?;
    let mut body = vec![0; length.parse().ok()?];
    reader.read_exact(&mut body).ok()?;
    write!(reader.get_mut(), "HTTP/1.1 {answer}Content-Length: 0\r\n\r\n").ok()?;
    bodies.send(body).ok()
}

/// A broker with a receiver and a subscription to all metrics ten times a second.
fn broker(first: &'static [&'static str]) -> (Broker, Receiver<Vec<u8>>) {
    let (address, bodies) = collector(first);
    let broker =
        Broker::start(&[("drave.client.telemetry.receiver", &address), ("telemetry.max.bytes", "1000000")]);
    let config =
        |(name, value)| AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)));
    let subscription = AlterConfigsResource::default()
        .with_resource_type(CLIENT_METRICS)
        .with_resource_name(text("all"))
        .with_configs([("interval.ms", "100"), ("metrics", "*")].map(config).into());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![subscription]);
    let response = Wire::connect(&broker.address()).call(1, &request);
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    (broker, bodies)
}

fn contains(body: &[u8], text: &str) -> bool {
    body.windows(text.len()).any(|window| window == text.as_bytes())
}

fn push(found: &GetTelemetrySubscriptionsResponse, codec: i8, metrics: &[u8]) -> PushTelemetryRequest {
    PushTelemetryRequest::default()
        .with_client_instance_id(found.client_instance_id)
        .with_subscription_id(found.subscription_id)
        .with_compression_type(codec)
        .with_metrics(Bytes::copy_from_slice(metrics))
}

/// Clients send the growth of their counters, which a lost message would reduce for ever.
#[test]
fn metrics_are_sent_again_only_if_the_receiver_is_busy() {
    let (broker, bodies) = broker(&[BUSY, BUSY, ACCEPTED, REFUSED]);
    let mut wire = Wire::named(&broker.address(), "shop");
    let found = wire.call(0, &GetTelemetrySubscriptionsRequest::default());
    for metrics in [&b"\x0a\x04abcd"[..], b"\x0a\x04efgh", b"\x0a\x04ijkl"] {
        assert_eq!(wire.call(0, &push(&found, 0, metrics)).error_code, 0);
    }
    for expected in ["abcd", "abcd", "abcd", "efgh", "ijkl"] {
        let body = bodies.recv_timeout(hang_limit()).unwrap();
        assert!(contains(&body, expected), "{expected}: {body:?}");
    }
}

#[test]
fn metrics_of_clients_reach_the_receiver_with_the_name_of_the_client() {
    let (broker, bodies) = broker(&[]);
    let mut wire = Wire::named(&broker.address(), "shop");
    let found = wire.call(0, &GetTelemetrySubscriptionsRequest::default());
    assert_eq!((found.error_code, found.push_interval_ms), (0, 100));
    assert_eq!(found.requested_metrics, [text("*")]);
    let metrics = b"\x0a\x04abcd";
    let compressed = |bytes: Vec<u8>| compress(Codec::Zstd.into(), bytes.into()).unwrap();
    let other = push(&found, 0, metrics).with_subscription_id(found.subscription_id + 1);
    for (case, request, expected) in [
        ("uncompressed", push(&found, 0, metrics), 0),
        ("zstd", push(&found, ZSTD, &compressed(metrics.to_vec())), 0),
        ("another subscription", other, 117),
        ("unknown codec", push(&found, 9, metrics), 76),
        ("too large", push(&found, 0, &[0; 1_000_001]), 118),
        ("too large when decompressed", push(&found, ZSTD, &compressed(vec![0; 100_000_000])), 87),
        ("malformed", push(&found, 0, b"x"), 87),
    ] {
        assert_eq!(wire.call(0, &request).error_code, expected, "{case}");
    }
    for _ in 0..2 {
        let body = bodies.recv_timeout(hang_limit()).unwrap();
        assert!(contains(&body, "abcd") && contains(&body, "shop"), "{body:?}");
    }
    assert!(bodies.try_recv().is_err());
}

/// Runs a client until the receiver has a metric of it.
fn sends(command: &mut Command, broker: &Broker, bodies: &Receiver<Vec<u8>>, metric: &str) {
    let _client = Running::start(command, &broker.scratch().join("client"));
    wait_until(metric, || {
        bodies
            .recv_timeout(hang_limit())
            .is_ok_and(|body| contains(&body, metric) && contains(&body, "client_id"))
    });
}

#[test]
#[ignore = "slow, needs Python clients"]
fn librdkafka_sends_its_metrics() {
    let (broker, bodies) = broker(&[]);
    let program = format!(
        "import confluent_kafka\nproducer = confluent_kafka.Producer({{'bootstrap.servers': '{}'}})\nwhile True: producer.poll(1)",
        broker.address()
    );
    let mut client = Command::new(python());
    sends(
        client.args(["-c", &program]),
        &broker,
        &bodies,
        "org.apache.kafka.producer.connection.creation.total",
    );
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn java_clients_send_their_metrics() {
    let (broker, bodies) = broker(&[]);
    let address = broker.address();
    let mut client = tool_command("kafka-producer-perf-test");
    client.args(["--topic", "t", "--num-records", "1000000", "--record-size", "10", "--throughput", "10"]);
    client.args(["--bootstrap-server", &address]);
    sends(&mut client, &broker, &bodies, "org.apache.kafka.producer.connection.creation.total");
}

#[test]
fn clients_send_whole_counters_if_the_receiver_needs_them() {
    let (address, _bodies) = collector(&[]);
    let broker = Broker::start(&[
        ("drave.client.telemetry.receiver", &address),
        ("drave.client.telemetry.temporality", "cumulative"),
    ]);
    let found = Wire::connect(&broker.address()).call(0, &GetTelemetrySubscriptionsRequest::default());
    assert_eq!((found.error_code, found.delta_temporality), (0, false));
}
