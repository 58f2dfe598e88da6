//! Runs arbitrary bytes through every parser, for the fuzz target and for properties.

use crate::fifo::FifoRules;
use crate::message::{OutgoingMessage, WantedAttributes};
use crate::request::{self, SqsParameters, SqsRequest};
use crate::signature::RequestSignature;
use crate::{acknowledge, attributes, batch, dead_letters, moves, queue, receipt, redrive, server, tags};
use common::types::{TopicPartition, Uuid, Wall};
use hyper::Request;
use serde_json::Value;
use std::time::Duration;
use storage::batch::{BatchBuilder, batches, records};
use storage::compress::Compression;

/// 2027-01-01 00:00:00 UTC
pub const NOW: Wall = Wall::from_unix_ms(1_798_761_600_000);

/// The input has a line each for the URI, `X-Amz-Target`, `X-Amz-Date`, `Authorization` and a receipt, then the body.
pub fn parse_all(input: &[u8]) {
    let mut lines = input.splitn(6, |byte| *byte == b'\n');
    let [uri, target, date, authorization, handle, body] = [(); 6].map(|()| lines.next().unwrap_or_default());
    let http =
        Request::post(uri).header("host", "localhost").header("content-type", "application/x-amz-json-1.0");
    let http =
        http.header("x-amz-target", target).header("x-amz-date", date).header("authorization", authorization);
    if let Ok((head, ())) = http.body(()).map(Request::into_parts) {
        let _ = server::action_of(&head);
        assert!(RequestSignature::of(&head).and_then(|it| it.verify(None, body, NOW)).is_err());
    }
    let handle = String::from_utf8_lossy(handle);
    if let Ok(receipt) = receipt::decode(Uuid::nil(), "g", &handle) {
        assert_eq!(receipt::encode(Uuid::nil(), "g", receipt), handle);
    }
    check_stored(body);
    let Ok(request) = request::parse(body) else { return };
    check_settings(&request);
    let _ = (attributes::to_set(&request), acknowledge::visibility(&request), WantedAttributes::of(&request));
    check_round_trip(&request);
    batch::entries(&request).unwrap_or_default().iter().for_each(check_round_trip);
}

/// Valid tags and policies are read as they were set.
fn check_settings(request: &SqsRequest) {
    if let Ok(tags) = tags::of_request(request) {
        assert_eq!(tags::parse(&tags::items(&tags).join(",")), tags);
    }
    if let Some(policy) = attributes::to_set(request).ok().and_then(|wanted| wanted.redrive.flatten()) {
        assert_eq!(redrive::parse(&redrive::text(&policy)), Ok(Some(policy)));
    }
    let _ = request.source_arn.as_deref().map(queue::name_in);
}

/// Takes the bytes for a group setting, and their lines of the form `name=value` for the headers of a record.
fn check_stored(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = (tags::parse(&text), moves::parse(&text), redrive::parse(&text));
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    let headers = Vec::from_iter(pairs.map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))));
    assert_eq!(received(|batch| batch.push(0, None, Some(b"body"), &headers))["Body"], "body");
}

/// A valid message is received as it was sent.
fn check_round_trip<E>(request: &SqsParameters<E>) {
    let fifo = Some(FifoRules { hashes_bodies: true }).filter(|rules| rules.check(request).is_ok());
    let Ok(message) = OutgoingMessage::of(request, Uuid::nil(), Duration::ZERO, fifo) else { return };
    // The schedule topic would remove the header with the delay.
    if message.delay.is_zero() {
        let received = received(|batch| message.add_to(batch, NOW));
        let sent = serde_json::json!(message.sent());
        assert_eq!(received["Body"].as_str(), request.message_body.as_deref());
        assert_eq!(received["MD5OfMessageAttributes"], sent["MD5OfMessageAttributes"]);
    }
}

/// The message for the first record of a batch, with all attributes.
pub fn received(fill: impl FnOnce(&mut BatchBuilder)) -> Value {
    let mut batch = BatchBuilder::new(Compression::NONE);
    fill(&mut batch);
    let bytes = batch.finish().unwrap().to_bytes();
    let records = records(&batches(&bytes).next().unwrap().unwrap(), usize::MAX).unwrap();
    let records = dead_letters::as_messages(records, &Default::default()).unwrap();
    let all = request::parse(br#"{"AttributeNames":["All"],"MessageAttributeNames":["All"]}"#).unwrap();
    let (at, record) =
        (TopicPartition { topic: Uuid::nil(), partition: 0 }, records.iter().next().unwrap().unwrap());
    serde_json::json!(WantedAttributes::of(&all).unwrap().message(at, &record, 1, String::new(), Some(NOW)))
}
