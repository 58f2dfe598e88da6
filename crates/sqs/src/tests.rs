mod dead_letters;
mod declarations;

use crate::error::SqsCode::{self, *};
use crate::message::OutgoingMessage;
use crate::recent::RecentValues;
use crate::signature::RequestSignature;
use crate::testing::{NOW, parse_all, received};
use crate::{attributes, batch, receipt, request};
use common::types::Uuid;
use hyper::Request;
use proptest::prelude::*;
use serde_json::json;
use std::time::Duration;
use transport::wire::leases::LeaseReceipt;

const RECEIPT: LeaseReceipt = LeaseReceipt { partition: 3, offset: 17, epoch: 2, holder: u64::MAX };
const MESSAGE: &str = r#"{"MessageBody":"b","MessageGroupId":"k","MessageAttributes":{"n":{"DataType":"Number.int","StringValue":"7"},
    "b":{"DataType":"Binary","BinaryValue":"aGk="},"s":{"DataType":"String","StringValue":"é"}}}"#;
/// The user, the URI, and the signature that botocore computes with the secret `secret`.
const SIGNED: [[&str; 3]; 2] = [
    ["alice", "/", "b517b6ea30d098bfc88060dec7f7429fa3ef6c5af2fdfe179a066ed663e821ab"],
    ["a/b, c", "/1//my%20q?b=2&a=1", "a8db2a0788e419a75437115c63bc22449fd5beff886ba2289c4b62c0eac7f80e"],
];

/// In the form of [`parse_all`], with the secret in place of the receipt.
fn signed([user, uri, signature]: [&str; 3]) -> String {
    format!(
        "{uri}\nAmazonSQS.ListQueues\n20270101T000000Z\nAWS4-HMAC-SHA256 Credential={user}/20270101/eu-west-1/sqs/aws4_request, \
         SignedHeaders=host;x-amz-date;x-amz-target, Signature={signature}\nsecret\n{{}}"
    )
}

fn verified_user(text: &str) -> Result<String, SqsCode> {
    let [uri, target, date, authorization, secret, body] = Vec::from_iter(text.lines())[..] else {
        panic!("{text}")
    };
    let http = Request::post(uri)
        .header("host", "localhost")
        .header("x-amz-target", target)
        .header("x-amz-date", date);
    let (head, ()) = http.header("authorization", authorization).body(()).unwrap().into_parts();
    let signature = RequestSignature::of(&head).map_err(|error| error.code)?;
    signature
        .verify(Some(secret), body.as_bytes(), NOW)
        .map(|()| signature.user.into())
        .map_err(|error| error.code)
}

#[test]
fn a_signature_covers_the_action_the_body_and_the_time() {
    for request in SIGNED {
        assert_eq!(verified_user(&signed(request)).as_deref(), Ok(request[0]));
    }
    for (right, wrong, code) in [
        ("ListQueues", "PurgeQueue", SignatureDoesNotMatch),
        ("{}", "{ }", SignatureDoesNotMatch),
        ("secret", "other", SignatureDoesNotMatch),
        ("T000000Z", "T001500Z", SignatureDoesNotMatch),
        ("T000000Z", "T001501Z", RequestExpired),
        ("/20270101/", "/20261231/", IncompleteSignature),
        (";x-amz-target", "", IncompleteSignature),
        ("host;", "host;host;", IncompleteSignature),
        ("/sqs/", "/s3/", IncompleteSignature),
    ] {
        assert_eq!(verified_user(&signed(SIGNED[0]).replace(right, wrong)), Err(code), "{wrong}");
    }
}

#[test]
fn a_receipt_is_valid_only_for_its_queue_and_group() {
    let handle = receipt::encode(Uuid::nil(), "g", RECEIPT);
    assert_eq!(receipt::decode(Uuid::nil(), "g", &handle), Ok(RECEIPT));
    assert!(
        receipt::decode(Uuid::max(), "g", &handle).is_err()
            && receipt::decode(Uuid::nil(), "h", &handle).is_err()
    );
    for at in 0..handle.len() {
        let changed = format!(
            "{}{}{}",
            &handle[..at],
            if &handle[at..=at] == "A" { "B" } else { "A" },
            &handle[at + 1..]
        );
        assert!(
            receipt::decode(Uuid::nil(), "g", &changed).is_err()
                && receipt::decode(Uuid::nil(), "g", &handle[..at]).is_err()
        );
    }
}

#[test]
fn attributes_keep_their_types_and_have_the_checksum_of_aws() {
    let request = request::parse(MESSAGE.as_bytes()).unwrap();
    let message = OutgoingMessage::of(&request, Uuid::max(), Duration::ZERO, None).unwrap();
    let received = received(|batch| message.add_to(batch, NOW));
    assert_eq!(
        received["MessageAttributes"],
        MESSAGE.parse::<serde_json::Value>().unwrap()["MessageAttributes"]
    );
    assert_eq!(received["MD5OfMessageAttributes"], "8e82cdfb7a3645b418ace5e857682bba");
    assert_eq!(received["MessageId"], Uuid::max().to_string());
    assert_eq!(received["Attributes"]["MessageGroupId"], "k");
}

#[test]
fn any_record_of_a_kafka_producer_is_delivered() {
    for (value, body, encoding) in [
        (Some(&b"text\n"[..]), "text\n", None),
        (Some(b""), "", None),
        (Some(b"\xff"), "/w==", Some("base64")),
        (Some(b"\0avro"), "AGF2cm8=", Some("base64")),
        (None, "", Some("null")),
    ] {
        let headers = [(&b"raw"[..], Some(&b"\xfe"[..])), (b"none", None), (b"drave.sqs.types", Some(b"["))];
        let message = received(|batch| batch.push(0, Some(b"\xff"), value, &headers));
        let attributes = &message["MessageAttributes"];
        assert_eq!(
            (message["Body"].as_str(), attributes["drave.sqs.encoding"]["StringValue"].as_str()),
            (Some(body), encoding)
        );
        assert_eq!(attributes["raw"], json!({ "DataType": "Binary", "BinaryValue": "/g==" }));
    }
}

#[test]
fn invalid_parameters_are_refused_by_name() {
    let refusal = |body: &str| {
        let request = request::parse(body.as_bytes())?;
        attributes::to_set(&request)?;
        request.entries.as_ref().map(|_| batch::entries(&request)).transpose()?;
        OutgoingMessage::of(&request, Uuid::nil(), Duration::ZERO, None).map(drop)
    };
    for (body, code, name) in [
        (r#"{"MessageBody":7}"#, SerializationException, "string"),
        (r#"{"MessageBody":""}"#, MissingParameter, "MessageBody"),
        (r#"{"MessageBody":"\u0000"}"#, InvalidMessageContents, "MessageBody"),
        (r#"{"MessageBody":"b","DelaySeconds":901}"#, InvalidParameterValue, "DelaySeconds"),
        (
            r#"{"MessageBody":"b","MessageDeduplicationId":"1"}"#,
            InvalidParameterValue,
            "MessageDeduplicationId",
        ),
        (&MESSAGE.replace(r#""7""#, r#""seven""#), InvalidParameterValue, "attribute n"),
        (&MESSAGE.replace(r#""s""#, r#""drave.sqs.id""#), InvalidParameterValue, "reserved"),
        (r#"{"Attributes":{"RedrivePolicy":"[]"}}"#, InvalidAttributeValue, "RedrivePolicy"),
        (r#"{"Attributes":{"MaximumMessageSize":"1023"}}"#, InvalidAttributeValue, "MaximumMessageSize"),
        (r#"{"Attributes":{"SqsManagedSseEnabled":"true"}}"#, InvalidAttributeValue, "encrypt"),
        (r#"{"Attributes":{"KmsMasterKeyId":"alias/aws/sqs"}}"#, InvalidAttributeValue, "encrypt"),
        (r#"{"Attributes":{"Policy":"{\"Statement\":[]}"}}"#, InvalidAttributeValue, "acl"),
        (r#"{"Attributes":{"QueueArn":""}}"#, InvalidAttributeName, "read-only"),
        (r#"{"Attributes":{"VisibilityTimeout":"-1"}}"#, InvalidAttributeValue, "VisibilityTimeout"),
        (r#"{"Entries":[]}"#, EmptyBatchRequest, "entry"),
        (r#"{"Entries":[{"Id":"a b"}]}"#, InvalidBatchEntryId, "Id"),
        (r#"{"Entries":[{"Id":"a"},{"Id":"a"}]}"#, BatchEntryIdsNotDistinct, "Id a"),
    ] {
        let error = refusal(body).unwrap_err();
        assert!(error.code == code && error.message.contains(name), "{body}: {error:?}");
    }
}

#[test]
fn surplus_entries_take_no_memory() {
    let request =
        request::parse(format!(r#"{{"Entries":[{}{{}}]}}"#, "{},".repeat(10_000)).as_bytes()).unwrap();
    assert_eq!(request.entries.as_ref().unwrap().0.len(), 65);
    assert_eq!(batch::entries(&request).unwrap_err().code, TooManyEntriesInBatchRequest);
}

#[test]
fn a_batch_fails_as_a_whole_only_if_the_queue_has_taken_nothing() {
    let request = request::parse(br#"{"Entries":[{"Id":"a"},{"Id":"b"}]}"#).unwrap();
    let fails = |codes: [Option<SqsCode>; 2]| {
        let outcomes = codes.map(|code| code.map_or(Ok(()), |code| Err(code.because(""))));
        batch::respond(batch::entries(&request).unwrap(), outcomes.into()).is_err()
    };
    assert!(fails([Some(MissingParameter), Some(ServiceUnavailable)]));
    assert!(!fails([None, Some(ServiceUnavailable)]) && !fails([Some(MissingParameter); 2]));
}

#[tokio::test(start_paused = true)]
async fn a_shared_value_lasts_while_it_is_used() {
    let values = RecentValues::new();
    values.get_or("idle", || 0);
    for step in 0..4 {
        assert_eq!(*values.get_or("busy", || step), 0);
        tokio::time::advance(Duration::from_secs(40)).await;
    }
    assert_eq!(*values.get_or("idle", || 1), 1);
}

proptest! {
    #[test]
    fn damaged_requests_cause_no_panic(edits in prop::collection::vec((any::<prop::sample::Index>(), 0..4_usize, "[ -~é]{0,3}"), 0..4)) {
        let handle = receipt::encode(Uuid::nil(), "g", RECEIPT);
        let mut input = signed(SIGNED[1]).replace("secret", &handle).replace("{}", MESSAGE).into_bytes();
        for (at, removed, added) in edits {
            let at = at.index(input.len() - removed);
            input.splice(at..at + removed, added.bytes());
        }
        parse_all(&input);
    }
}
