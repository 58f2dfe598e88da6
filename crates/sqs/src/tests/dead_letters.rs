use super::MESSAGE;
use crate::dead_letters::{as_messages, push_moved};
use crate::message::OutgoingMessage;
use crate::request;
use crate::testing::{NOW, received};
use client::letter_headers::{OWN, escaped};
use common::types::{TopicPartition, Uuid};
use serde_json::json;
use std::time::Duration;
use storage::batch::{BatchBuilder, Records, batches, records};
use storage::compress::Compression;
use storage::kafka_uuid;

fn stored(fill: impl FnOnce(&mut BatchBuilder)) -> Records {
    let mut batch = BatchBuilder::new(Compression::NONE);
    fill(&mut batch);
    records(&batches(&batch.finish().unwrap().to_bytes()).next().unwrap().unwrap(), usize::MAX).unwrap()
}

/// Adds the dead letter for the first record of the queue `source`.
fn fail_in(source: &str, failed: &Records, batch: &mut BatchBuilder) {
    let record = failed.iter().next().unwrap().unwrap();
    let (id, timestamp) = (kafka_uuid::encode(Uuid::nil()), record.timestamp.to_string());
    let own = [
        ("topic", source),
        ("partition", "0"),
        ("offset", "0"),
        ("topic.id", &id),
        ("timestamp", &timestamp),
        ("copy", "true"),
    ];
    let own = own.map(|(name, text)| ([OWN, name].concat().into_bytes(), Some(text.as_bytes())));
    let headers =
        Vec::from_iter(own.into_iter().chain(record.headers.map(|(name, value)| (escaped(name), value))));
    let headers = Vec::from_iter(headers.iter().map(|(name, value)| (&name[..], *value)));
    batch.push(record.timestamp + 1_000, record.key, record.value, &headers);
}

fn from_sqs(batch: &mut BatchBuilder) {
    let request = request::parse(MESSAGE.as_bytes()).unwrap();
    OutgoingMessage::of(&request, Uuid::max(), Duration::ZERO, None).unwrap().add_to(batch, NOW);
}

fn from_kafka(batch: &mut BatchBuilder) {
    batch.push(7, None, Some(b"\xff"), &[(b"origin", Some(b"kafka"))]);
}

#[test]
fn a_dead_letter_is_received_as_the_message_that_has_failed() {
    for send in [from_sqs, from_kafka] {
        let (mut expected, mut failed) = (received(send), stored(send));
        for source in ["jobs", "failed-jobs"] {
            expected["Attributes"]["DeadLetterQueueSourceArn"] =
                json!(format!("arn:aws:sqs:us-east-1:123456789012:{source}"));
            assert_eq!(received(|batch| fail_in(source, &failed, batch)), expected);
            failed = stored(|batch| fail_in(source, &failed, batch));
        }
    }
}

#[test]
fn a_moved_message_has_the_same_contents_and_a_new_id() {
    for send in [from_sqs, from_kafka] {
        let letters =
            as_messages(stored(|batch| fail_in("jobs", &stored(send), batch)), &Default::default()).unwrap();
        let (at, letter) =
            (TopicPartition { topic: Uuid::max(), partition: 0 }, letters.iter().next().unwrap().unwrap());
        let (moved, mut expected) =
            (received(|batch| push_moved(batch, at, &letter, None, NOW)), received(send));
        assert_ne!(moved["MessageId"], expected["MessageId"]);
        expected["MessageId"] = moved["MessageId"].clone();
        expected["Attributes"]["SentTimestamp"] = json!(NOW.unix_ms().to_string());
        assert_eq!(moved, expected);
    }
}
