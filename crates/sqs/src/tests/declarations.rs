use crate::message::{MAX_BYTES, OutgoingMessage};
use crate::{attributes, redrive, request, tags};
use common::types::Uuid;
use proptest::prelude::*;
use serde_json::json;
use std::time::Duration;

#[test]
fn neutral_values_and_the_default_size_need_no_setting() {
    let body = json!({ "Attributes": {
        "FifoQueue": "False", "SqsManagedSseEnabled": "false", "KmsMasterKeyId": "", "Policy": "", "RedrivePolicy": "{}",
        "RedriveAllowPolicy": r#"{ "redrivePermission": "allowAll" }"#, "MaximumMessageSize": "1048576",
    }});
    let wanted = attributes::to_set(&request::parse(body.to_string().as_bytes()).unwrap()).unwrap();
    assert_eq!(wanted.settings(&|_| MAX_BYTES), []);
    assert_eq!(wanted.settings(&|_| 1024), [("drave.sqs.max.message.bytes", "1048576".into())]);
}

#[test]
fn a_redrive_policy_names_a_queue_and_up_to_a_thousand_receives() {
    let arn = "arn:aws:sqs:eu-west-1:000000000000:failed";
    for (policy, receives) in [
        (json!({ "deadLetterTargetArn": arn, "maxReceiveCount": 1 }), Some(1)),
        (json!({ "deadLetterTargetArn": arn, "maxReceiveCount": "1000" }), Some(1000)),
        (json!({ "deadLetterTargetArn": arn }), Some(10)),
        (json!({ "deadLetterTargetArn": arn, "maxReceiveCount": 0 }), None),
        (json!({ "deadLetterTargetArn": arn, "maxReceiveCount": 65_537 }), None),
        (json!({ "deadLetterTargetArn": arn, "maxRecieveCount": 3 }), None),
        (json!({ "deadLetterTargetArn": arn.replace("sqs", "sns"), "maxReceiveCount": 3 }), None),
        (json!({ "maxReceiveCount": 3 }), None),
    ] {
        let parsed =
            redrive::parse(&policy.to_string()).ok().map(|it| it.map(|it| (it.queue, it.max_receives)));
        assert_eq!(parsed, receives.map(|count| Some(("failed".into(), count))), "{policy}");
    }
}

#[test]
fn the_size_limit_includes_the_attributes() {
    let attributes = json!({ "a": { "DataType": "String", "StringValue": "v" } });
    let body = json!({ "MessageBody": "x".repeat(1016), "MessageAttributes": attributes });
    let request = request::parse(body.to_string().as_bytes()).unwrap();
    let fits = |limit| {
        OutgoingMessage::of(&request, Uuid::nil(), Duration::ZERO, None).unwrap().within(limit).is_ok()
    };
    assert!(fits(1024) && !fits(1023));
}

proptest! {
    #[test]
    fn any_tags_survive_in_their_setting(all in prop::collection::btree_map("[ -~é\n]{1,6}", "[ -~é\u{a0}]{0,6}", 0..4)) {
        prop_assert_eq!(tags::parse(&tags::items(&all).join(",")), all);
    }
}
