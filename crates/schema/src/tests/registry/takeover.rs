//! The log of another registry yields the state that this registry served.

use super::*;
use crate::SchemaSource;

/// The values with which Confluent's registry and Karapace delete a key.
const TOMBSTONES: [Option<&str>; 2] = [None, Some("")];

fn version_key(subject: &str, version: i32) -> Value {
    json!({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1})
}

impl Registry {
    fn write_version(&mut self, subject: &str, version: i32, id: i32, schema: Value) {
        let value = json!({"subject": subject, "version": version, "id": id, "schema": schema.to_string()});
        self.write(version_key(subject, version), Some(&value.to_string()));
    }

    /// A trial's id was given to a production schema after a permanent delete.
    fn with_reused_id() -> Registry {
        let mut registry = Registry::default();
        registry.write_version("trial", 1, 1, json!("int"));
        registry.write(version_key("trial", 1), None);
        registry.write_version("orders", 1, 1, json!("long"));
        registry
    }
}

#[test]
fn an_id_that_is_in_use_again_is_not_retired() {
    let mut registry = Registry::with_reused_id();
    registry.play("POST /subjects/clicks/versions string => 2\nGET /schemas/ids/1 => long");
    assert_eq!(registry.log.len(), 4);
}

#[test]
fn a_retirement_by_release_0_4_removes_no_version() {
    let mut registry = Registry::with_reused_id();
    let trial = SchemaSource { text: r#""int""#.into(), ..SchemaSource::default() };
    registry.write(
        json!({"keytype": "NOOP", "subject": "drave.retired.id.1", "magic": 0}),
        Some(&json!({"id": 1, "guid": trial.guid()}).to_string()),
    );
    registry.play(
        r#"GET /subjects/orders/versions/1 => long
        compact
        GET /schemas/ids/1 => long
        GET /schemas/retired => {}
        DELETE /subjects/orders => [1]
        DELETE /subjects/orders?permanent=true => [1]
        compact
        GET /schemas/retired => {"1":
        PUT /mode {"mode":"IMPORT"} => IMPORT
        POST /subjects/orders/versions {"schema":"\"int\"","id":1} => 42205
        POST /subjects/orders/versions {"schema":"\"long\"","id":1} => {"id":1}"#,
    );
}

#[test]
fn contexts_are_left_out_and_counted() {
    let mut registry = Registry::default();
    registry.write_version(":.staging:users", 1, 1, json!("int"));
    registry.write_version(":.staging:users", 2, 2, json!("float"));
    registry.write_version("payments", 1, 1, json!("long"));
    registry.write(version_key(":.staging:users", 1), None);
    assert_eq!((registry.state.totals().in_contexts, registry.state.totals().skipped), (1, 0));
    registry.play(
        r#"GET /subjects?deleted=true => ["payments"]
        GET /schemas/ids/1?subject=payments => long
        GET /schemas/ids/1?subject=:.staging:users => contexts are not supported
        GET /schemas/ids/2 => 40403
        POST /subjects/new/versions float => {"id":3}"#,
    );
}

#[test]
fn an_empty_value_deletes_its_key() {
    let (mut registry, config) =
        (Registry::default(), json!({"keytype": "CONFIG", "subject": "a", "magic": 0}));
    registry.write_version("gone", 1, 1, json!("int"));
    registry.write(version_key("gone", 1), Some(""));
    registry.write(config.clone(), Some(r#"{"compatibilityLevel":"NONE"}"#));
    registry.write(config, Some(""));
    registry.play("GET /subjects?deleted=true => []\nGET /config/a => 40408");
    assert_eq!(registry.state.totals().skipped, 0);
}

#[test]
fn a_version_is_found_whatever_the_order_of_its_keys() {
    let mut registry = Registry::default();
    let stored = json!({"id": 1, "schemaType": "JSON", "schema": r#"{"minimum":1,"type":"integer"}"#});
    registry.write(version_key("a", 1), Some(&stored.to_string()));
    registry.play(
        r#"POST /subjects/a {"schemaType":"JSON","schema":"{\"type\":\"integer\",\"minimum\":1}"} => "id":1
        POST /subjects/a/versions {"schemaType":"JSON","schema":"{\"type\":\"integer\",\"minimum\":1}"} => {"id":1}"#,
    );
}

#[test]
fn a_schema_with_encrypted_metadata_has_the_guid_of_its_plain_form() {
    let metadata = json!({"properties": {"key": "encrypted"}, "sensitive": ["key"]});
    let stored =
        json!({"id": 1, "md5": "/////////////////////w==", "schema": "\"int\"", "metadata": metadata});
    let source =
        SchemaSource { text: "\"int\"".into(), metadata: Some(metadata.into()), ..Default::default() };
    let mut registry = Registry::default();
    registry.write(version_key("a", 1), Some(&stored.to_string()));
    assert_eq!(Vec::from_iter(registry.state.ids_of("a")), [(1, Uuid::max()), (1, source.guid())]);
    registry.play("DELETE /subjects/a/versions/1 => 1\ncompact");
    for guid in [Uuid::max(), source.guid()] {
        registry.play(&format!("GET /schemas/guids/{guid}?normalize=false => {}", Uuid::max()));
    }
}

const SUBJECTS: &[&str] = &["a", "b", "c"];
const KINDS: &[&str] = &["int", "long", "double", "string"];

/// A change by another registry, which may reuse any id that it no longer serves.
#[derive(Clone, Debug)]
enum ForeignChange {
    Register { id: i32, kind: &'static str },
    RegisterInContext { id: i32, kind: &'static str },
    DeletePermanently,
    SetLevel,
    ResetLevel,
}

fn foreign_change() -> impl Strategy<Value = ForeignChange> {
    prop_oneof![
        4 => (1..4, select(KINDS)).prop_map(|(id, kind)| ForeignChange::Register { id, kind }),
        1 => (1..4, select(KINDS)).prop_map(|(id, kind)| ForeignChange::RegisterInContext { id, kind }),
        2 => Just(ForeignChange::DeletePermanently),
        1 => Just(ForeignChange::SetLevel),
        1 => Just(ForeignChange::ResetLevel),
    ]
}

/// Returns the ids and schemas that the writer serves for each subject, in the order of their versions.
fn write_history(
    registry: &mut Registry,
    history: Vec<(ForeignChange, &'static str)>,
    tombstone: Option<&str>,
) -> BTreeMap<&'static str, Vec<(i32, &'static str)>> {
    let mut served = BTreeMap::<_, Vec<(i32, &str)>>::new();
    for (change, subject) in history {
        let key = |keytype| json!({"keytype": keytype, "subject": subject, "magic": 0});
        match change {
            ForeignChange::Register { id, kind } => {
                let kind = served.values().flatten().find(|it| it.0 == id).map_or(kind, |it| it.1);
                let versions = served.entry(subject).or_default();
                versions.push((id, kind));
                registry.write_version(subject, versions.len() as i32, id, json!(kind));
            }
            ForeignChange::RegisterInContext { id, kind } => {
                registry.write_version(&format!(":.staging:{subject}"), id, id, json!(kind))
            }
            ForeignChange::DeletePermanently => {
                let last = served.remove(subject).unwrap_or_default().len() as i32;
                registry.write(key("DELETE_SUBJECT"), Some(&json!({"version": last}).to_string()));
                (1..=last).for_each(|version| registry.write(version_key(subject, version), tombstone));
            }
            ForeignChange::SetLevel => {
                registry.write(key("CONFIG"), Some(r#"{"compatibilityLevel":"NONE"}"#))
            }
            ForeignChange::ResetLevel => registry.write(key("CONFIG"), tombstone),
        }
    }
    served
}

fn answers_about(registry: &mut Registry, subject: &str) -> Vec<RegistryResponse> {
    let versions =
        registry.call(&format!("GET /schemas?deleted=true&normalize=false&subjectPrefix={subject}"));
    let mut requests = vec![format!("GET /config/{subject}"), format!("GET /subjects/{subject}/versions")];
    requests.extend(KINDS.iter().map(|kind| format!("POST /subjects/{subject} {kind}")));
    for version in serde_json::from_str::<Vec<crate::SubjectVersion>>(&versions.body).unwrap() {
        requests.push(format!("GET /schemas/ids/{}", version.id.unwrap()));
        requests.push(format!("GET /schemas/guids/{}", version.guid.unwrap()));
    }
    requests.iter().map(|request| registry.call(request)).chain([versions]).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

    #[test]
    fn a_change_to_one_subject_changes_no_answer_about_another(
        history in vec((foreign_change(), select(SUBJECTS)), 0..15),
        tombstone in select(&TOMBSTONES[..]),
        steps in vec((select(STEPS), select(SUBJECTS), any::<bool>()), 1..12),
    ) {
        let mut registry = Registry::default();
        let served = write_history(&mut registry, history, tombstone);
        let expected = served.iter().flat_map(|(subject, versions)| versions.iter().zip(1..).map(move |((id, kind), version)| {
            json!({"subject": subject, "version": version, "id": id, "schemaType": "AVRO", "schema": json!(kind).to_string()})
        }));
        let listed: Vec<Value> = serde_json::from_str(&registry.call("GET /schemas").body).unwrap();
        prop_assert_eq!(listed, Vec::from_iter(expected));
        for (step, subject, compacts) in steps {
            let others = |registry: &mut Registry| {
                Vec::from_iter(SUBJECTS.iter().filter(|it| **it != subject).map(|it| answers_about(registry, it)))
            };
            let before = others(&mut registry);
            registry.call(&step.replace('@', subject));
            if compacts {
                registry.compact_and_restart();
            }
            prop_assert_eq!(others(&mut registry), before);
        }
    }
}
