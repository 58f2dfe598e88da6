//! Each line of a story is `METHOD target [body] => part of the response`. `int` stands for `{"schema":"\"int\""}`.

mod changes;
mod takeover;

use crate::registry::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use uuid::Uuid;

#[derive(Default)]
struct Registry {
    state: RegistryState,
    log: Vec<SchemaRecord>,
    copy: Option<Uuid>,
    /// `None` permits everything.
    permission: Option<(SubjectPermission, &'static str)>,
    /// The topic with deletion protection.
    protected: Option<&'static str>,
}

impl Registry {
    fn call(&mut self, line: &str) -> RegistryResponse {
        let words = Vec::from_iter(line.trim().splitn(3, ' '));
        let body = words.get(2).map_or(String::new(), |body| {
            if body.starts_with('{') {
                body.to_string()
            } else {
                json!({"schema": format!("\"{body}\"")}).to_string()
            }
        });
        let request = RegistryRequest {
            accepts_new_fields: false,
            ..RegistryRequest::new(words[0], words[1].into(), body)
        };
        let permits = |wanted, topic: Option<&str>| {
            self.permission.is_none_or(|it| (it.0, Some(it.1)) == (wanted, topic))
        };
        let is_protected = |topic: &str| self.protected == Some(topic);
        let context = RegistryContext {
            cluster_id: "",
            copy: self.copy,
            permits: Some(&permits),
            is_protected: &is_protected,
        };
        let (response, records) = self.state.respond(&request, &context);
        records.into_iter().for_each(|record| self.append(record));
        response
    }

    fn append(&mut self, record: SchemaRecord) {
        self.state.apply(ParsedSchemaRecord::new(
            self.log.len() as i64,
            &record.key,
            record.value.as_deref(),
        ));
        self.log.push(record);
    }

    /// Appends a record of another registry.
    fn write(&mut self, key: Value, value: Option<&str>) {
        self.append(SchemaRecord { key: key.to_string().into(), value: value.map(Into::into) });
    }

    /// Also removes the tombstones.
    fn compact_and_restart(&mut self) {
        let log = std::mem::take(&mut self.log);
        self.state = RegistryState::default();
        for (nth, record) in log.iter().enumerate() {
            if record.value.is_some() && log[nth + 1..].iter().all(|later| later.key != record.key) {
                self.append(record.clone());
            }
        }
    }

    #[track_caller]
    fn play(&mut self, story: &str) {
        for line in story.lines() {
            match line.split_once(" => ") {
                Some((request, expected)) => {
                    let body = self.call(request).body;
                    assert!(body.contains(expected), "{line}: {body}");
                }
                None => self.compact_and_restart(),
            }
        }
    }
}

#[test]
fn an_aborted_id_is_retired_unless_a_committed_record_has_it() {
    let version = |id: i32, kind: &str| SchemaRecord {
        key: json!({"keytype": "SCHEMA", "subject": "a", "version": id}).to_string().into(),
        value: Some(json!({"id": id, "schema": format!("\"{kind}\"")}).to_string().into()),
    };
    let mut registry = Registry::default();
    for SchemaRecord { key, value } in [version(1, "int"), version(2, "float")] {
        registry.state.apply_aborted(ParsedSchemaRecord::new(0, &key, value.as_deref()));
    }
    registry.append(version(1, "long"));
    Vec::from_iter(registry.state.aborted_retirements()).into_iter().for_each(|it| registry.append(it));
    assert_eq!(registry.state.aborted_retirements().count(), 0);
    registry.play(
        r#"GET /schemas/ids/2 => 40403
        compact
        GET /schemas/ids/1 => long
        POST /subjects/b/versions string => {"id":3}"#,
    );
}

#[test]
fn a_deleted_id_is_never_reassigned() {
    let mut registry = Registry::default();
    registry.play(
        r#"POST /subjects/a%2Fb/versions int => {"id":1}
        POST /subjects/a%2Fb/versions?normalize=False string => 409
        DELETE /subjects/a%2Fb?permanent=true => 40405
        DELETE /subjects/a%2Fb => [1]
        GET /schemas/ids/1 => {"schemaType":"AVRO","schema":"\"int\""}
        DELETE /subjects/a%2Fb?permanent=True => [1]
        compact
        GET /schemas/ids/1 => 40403
        POST /subjects/c/versions long => {"id":2}
        PUT /mode/d {"mode":"IMPORT"} => IMPORT
        POST /subjects/d/versions {"schema":"\"null\"","id":1} => 42205
        POST /subjects/d/versions {"schema":"\"int\"","id":1} => {"id":1}
        GET /associations/resources/-/orders => "error_code":404,"#,
    );
    registry.copy = Some(Uuid::max());
    registry.play("POST /subjects/e/versions null => 1003\ncompact\nPOST /subjects/f/versions bytes => 1004");
}

#[test]
fn the_log_of_another_registry_is_taken_over() {
    let mut registry = Registry::default();
    for (key, value) in [
        (
            r#"{"subject":"a","version":1,"magic":0,"keytype":"SCHEMA"}"#,
            r#"{"id":7,"schema":"{\"type\": \"int\"}"}"#,
        ),
        (r#"{"keytype":"SCHEMA","subject":"b","version":1,"magic":1}"#, r#"{"id":7,"schema":"\"long\""}"#),
        (r#"{"keytype":"CONFIG","magic":0}"#, r#"{"compatibilityLevel":"FULL","alias":null}"#),
        (r#"{"keytype":"DELETE_SUBJECT","subject":"gone","magic":0}"#, r#"{"subject":"gone","version":3}"#),
        (r#"{"keytype":"CONTEXT","magic":0}"#, "{}"),
        ("garbage", "garbage"),
    ] {
        registry.append(SchemaRecord { key: key.into(), value: Some(value.into()) });
    }
    assert_eq!((registry.state.totals().skipped, registry.state.totals().first_skipped_offset), (2, Some(1)));
    registry.play(
        r#"POST /subjects/a/versions int => {"id":7}
        DELETE /config => {"compatibilityLevel":"FULL"}
        DELETE /subjects/a => [1]
        DELETE /subjects/a?permanent=true => [1]
        compact
        GET /subjects?deleted=true => []
        GET /config => BACKWARD
        POST /subjects/s/versions null => {"id":8}"#,
    );
    assert_eq!(
        registry.log.last().unwrap().key,
        br#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#
    );
}

#[test]
fn a_descriptor_is_returned_as_it_was_registered() {
    let descriptor = crate::tests::parse(crate::SchemaType::Protobuf, "message M {}").serialized().unwrap();
    let body = json!({"schemaType": "PROTOBUF", "schema": descriptor}).to_string();
    let request = RegistryRequest::new("POST", "/subjects/s/versions".into(), body);
    let context = RegistryContext { cluster_id: "", copy: None, permits: None, is_protected: &|_| false };
    assert!(RegistryState::default().respond(&request, &context).0.body.contains(&descriptor));
}

#[test]
fn a_referenced_version_stays() {
    Registry::default().play(
        r#"POST /subjects/part/versions {"schemaType":"JSON","schema":"{}"} => {"id":1}
        POST /subjects/whole/versions {"schemaType":"JSON","schema":"{\"$ref\":\"p\"}"} => cannot resolve $ref p
        POST /subjects/whole/versions {"schemaType":"JSON","schema":"{\"$ref\":\"p\"}","references":[{"name":"p","subject":"part","version":-1}]} => {"id":2}
        DELETE /subjects/part => 42206
        DELETE /subjects/whole => [1]
        DELETE /subjects/part => [1]
        DELETE /subjects/part?permanent=true => 42206"#,
    );
}

#[test]
fn the_permissions_of_a_topic_apply_to_its_subjects() {
    let mut registry = Registry::default();
    registry
        .play("POST /subjects/secret/versions int => id\nPUT /config/t-key {\"alias\":\"secret\"} => secret");
    registry.play("DELETE /subjects/t-key => is an alias");
    registry.play(
        "PUT /config/secret {\"alias\":\"t\"} => would hide\nGET /subjects?configured=true => [\"t-key\"]",
    );
    registry.permission = Some((SubjectPermission::Write, "t"));
    registry.play(
        r#"POST /subjects/t-value/versions long => {"id":2}
        GET /subjects => ["t-value"]
        GET /schemas/ids/1 => 40301
        GET /subjects/t-key/versions/1 => 40301
        POST /subjects/t/versions {"schema":"[]","references":[{"name":"s","subject":"secret","version":1}]} => 40301
        PUT /config/t-value {"compatibility":"NONE"} => 40301"#,
    );
    registry.permission = Some((SubjectPermission::Read, "t"));
    registry.play("GET /schemas/ids/2 => long\nDELETE /subjects/t-value => 40301");
    registry.permission = Some((SubjectPermission::AlterConfigs, "t"));
    registry.play("PUT /config {} => 40301\nPUT /mode/t {\"mode\":\"IMPORT\"} => 40301");
}

const STEPS: &[&str] = &[
    "POST /subjects/@/versions int",
    "POST /subjects/@/versions long",
    "POST /subjects/@/versions double",
    "DELETE /subjects/@",
    "DELETE /subjects/@?permanent=true",
    "DELETE /subjects/@/versions/latest",
    "DELETE /subjects/@/versions/1?permanent=true",
    "DELETE /subjects/@/versions/2?permanent=true",
];

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

    #[test]
    fn compaction_changes_no_response_and_no_id(steps in vec((select(STEPS), select(&["a", "b"][..])), 1..25)) {
        let (mut whole, mut compacted, mut schemas) = (Registry::default(), Registry::default(), BTreeMap::new());
        for (step, subject) in steps {
            let response = whole.call(&step.replace('@', subject));
            prop_assert_eq!(&response, &compacted.call(&step.replace('@', subject)));
            compacted.compact_and_restart();
            prop_assert_eq!(whole.call("GET /schemas"), compacted.call("GET /schemas"));
            if response.is_success() && step.starts_with("POST") {
                prop_assert_eq!(*schemas.entry(response.body).or_insert(step), step);
            }
        }
    }
}
