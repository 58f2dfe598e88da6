//! A request that succeeds has had its effect, and has used no more than its user's permissions.

use super::*;

const WITH_REFERENCES: &str = r#"POST /subjects/city/versions {"schema":"{\"type\":\"fixed\",\"name\":\"City\",\"size\":1}"} => 1
    POST /subjects/cities/versions {"schema":"{\"type\":\"record\",\"name\":\"Address\",\"fields\":[{\"name\":\"c\",\"type\":\"City\"}]}","references":[{"name":"City","subject":"city","version":1}]} => 2
    POST /subjects/t-value/versions {"schema":"[\"Address\"]","references":[{"name":"Address","subject":"cities","version":1}]} => 3"#;

#[test]
fn a_client_that_sends_normalize_learns_the_guid_and_the_rules() {
    Registry::default().play(
        r#"POST /subjects/a/versions {"schema":"\"int\"","ruleSet":{"domainRules":[{"name":"positive"}]}} => {"id":1}
        POST /subjects/a/versions?normalize=false int => positive
        POST /subjects/a/versions?normalize=false int => "guid":
        POST /subjects/a?normalize=false int => "guid":"#,
    );
}

#[test]
fn a_schema_with_its_references_written_out_is_the_registered_version() {
    let mut registry = Registry::default();
    registry.play(WITH_REFERENCES);
    for (size, path, expected) in [(1, "", r#""id":2"#), (1, "/versions", r#"{"id":2}"#), (2, "", "40403")] {
        let city = json!({"type": "fixed", "name": "City", "size": size});
        let address = json!({"type": "record", "name": "Address", "fields": [{"name": "c", "type": city}]});
        registry.play(&format!(
            "POST /subjects/cities{path} {} => {expected}",
            json!({"schema": address.to_string()})
        ));
    }
}

#[test]
fn the_permission_to_read_a_schema_covers_its_references() {
    let mut registry = Registry::default();
    registry.play(WITH_REFERENCES);
    registry
        .play("PUT /config/city {\"compatibility\":\"NONE\"} => NONE\nPOST /subjects/city/versions int => 4");
    registry.permission = Some((SubjectPermission::Read, "t"));
    registry.play(
        r#"GET /subjects/cities/versions/1?deleted=true => Address
        GET /subjects/city/versions/1/schema => fixed
        POST /subjects/t-value {"schema":"[\"Address\"]","references":[{"name":"Address","subject":"cities","version":1}]} => "id":3
        GET /subjects/city/versions/2 => 40301
        GET /subjects/city/versions/latest => 40301
        GET /subjects/city/versions/1/referencedby => 40301
        GET /schemas/retired => 40301"#,
    );
}

#[test]
fn only_a_new_schema_is_checked_strictly() {
    let schema =
        json!({"type": "record", "name": "R", "fields": [{"name": "a-b", "type": "int"}]}).to_string();
    let (new, imported) = (json!({"schema": schema}), json!({"schema": schema, "id": 7}));
    Registry::default().play(&format!(
        r#"POST /subjects/a/versions {new} => 42201
        POST /compatibility/subjects/a/versions {new} => 42201
        PUT /mode {{"mode":"IMPORT"}} => IMPORT
        POST /subjects/a/versions {imported} => {{"id":7}}
        PUT /mode {{"mode":"READWRITE"}} => READWRITE
        POST /subjects/a {new} => "id":7
        POST /subjects/a/versions {new} => {{"id":7}}
        POST /compatibility/subjects/a/versions {new} => true
        POST /subjects/a/versions {{"schema":"{{\"type\":\"record\",\"name\":\"R\",\"fields\":[]}}"}} => {{"id":1008}}"#
    ));
}

#[test]
fn metadata_and_rules_that_clients_cannot_read_are_refused() {
    Registry::default().play(
        r#"POST /subjects/a/versions {"schema":"\"int\"","metadata":{"properties":{"owner":{}}}} => metadata.properties
        POST /subjects/a/versions {"schema":"\"int\"","metadata":{"tags":{"f":"PII"}}} => metadata.tags
        POST /subjects/a/versions {"schema":"\"int\"","ruleSet":{"domainRules":[{"kind":"x"}]}} => kind of a rule
        PUT /config {"defaultMetadata":{"sensitive":"key"}} => metadata.sensitive
        PUT /config {"overrideRuleSet":{"domainRules":{}}} => domainRules
        POST /subjects/a/versions {"schema":"\"int\"","metadata":{"properties":{"n":1},"future":[]}} => {"id":1}"#,
    );
}

#[test]
fn a_change_is_made_or_refused() {
    Registry::default().play(
        r#"POST /subjects/a/versions {"metadata":{"properties":{"owner":"al"}}} => 42201
        POST /subjects/a/versions {"schema":"\"int\"","schemaTagsToAdd":[{"tags":["PII"]}]} => 42201
        POST /subjects/a/versions?future=1 {"schema":"\"int\"","schemaTagsToAdd":[],"propagateSchemaTags":true,"future":1} => {"id":1}
        PUT /config/a {"compatibilty":"NONE"} => Unknown setting 'compatibilty'
        PUT /config/a {"compatibility":"NONE","future":1} => {"compatibility":"NONE"}
        PUT /config/a {"compatibility":null} => A null does not reset 'compatibility'
        PUT /config/a {"alias":null} => {"compatibility":"NONE"}
        POST /subjects/a/versions long => {"id":2}
        POST /subjects/a/versions {"schema":"\"int\"","version":-1} => {"id":1}
        POST /subjects/a/versions {"schema":"\"int\"","version":-1} => {"id":1}
        GET /subjects/a/versions => [1,2,3]
        POST /subjects/a/versions {"metadata":{"properties":{"owner":"al"}}} => {"id":3}
        GET /schemas/ids/3 => {"owner":"al"}},"schema":"\"int\""
        PUT /config/a {"overrideRuleSet":{"domainRules":[{"name":"mask"}]}} => mask
        POST /subjects/a/versions long => {"id":4}
        POST /subjects/a/versions long => {"id":4}
        GET /schemas/ids/4 => mask"#,
    );
}

#[test]
fn a_producer_changes_neither_the_highest_id_nor_settings() {
    let mut registry = Registry::default();
    registry.play(
        r#"POST /subjects/t/versions int => {"id":1}
        PUT /config/t {"compatibility":"FULL"} => FULL
        PUT /mode?force=true {"mode":"IMPORT"} => IMPORT
        PUT /mode/t-key {"mode":"IMPORT"} => IMPORT"#,
    );
    registry.permission = Some((SubjectPermission::Write, "t"));
    registry.play(&format!(
        r#"POST /subjects/t/versions {{"schema":"\"long\"","id":2147483647}} => 40301
        POST /subjects/t-key/versions {{"schema":"\"long\"","id":5,"guid":"{}"}} => 40301
        POST /subjects/t-key/versions {{"schema":"\"long\"","id":5}} => {{"id":5}}
        DELETE /subjects/t => Delete permission on topic t
        DELETE /subjects/t/versions/1 => 40301"#,
        Uuid::max()
    ));
    registry.permission = Some((SubjectPermission::Delete, "t"));
    registry.play("DELETE /subjects/t => [1]\nDELETE /subjects/t?permanent=true => [1]");
    registry.permission = None;
    registry.play("GET /config/t => FULL");
}

#[test]
fn an_import_needs_no_permission_to_delete() {
    let mut registry = Registry::default();
    registry.play("POST /subjects/t/versions int => 1");
    let permits = |permission: SubjectPermission, _: Option<&str>| permission != SubjectPermission::Delete;
    let context =
        RegistryContext { cluster_id: "", copy: None, permits: Some(&permits), is_protected: &|_| false };
    let request = RegistryRequest::new("DELETE", "/subjects/t/versions/1".into(), String::new());
    assert_eq!(registry.state.respond(&request, &context).0.status, 403);
    registry.play(r#"PUT /mode?force=true {"mode":"IMPORT"} => IMPORT"#);
    assert_eq!(registry.state.respond(&request, &context).0.status, 200);
}

#[test]
fn a_protected_topic_keeps_the_schemas_of_its_records() {
    let mut registry = Registry { protected: Some("t"), ..Registry::default() };
    registry.play(
        r#"POST /subjects/t-value/versions int => 1
        DELETE /subjects/t-value => Topic 't' is protected
        DELETE /subjects/t-value/versions/1?permanent=true => Topic 't' is protected
        DELETE /subjects/t-value/versions/1 => 1
        DELETE /subjects/t-value/versions/1?permanent=true => Topic 't' is protected
        DELETE /subjects/t-value?permanent=true => Topic 't' is protected
        GET /schemas/ids/1 => int
        POST /subjects/t-shop.Order/versions long => 2
        DELETE /subjects/t-shop.Order => Topic 't' is protected
        POST /subjects/shared/versions string => 3
        PUT /config/t-key {"alias":"shared"} => shared
        DELETE /subjects/shared => Topic 't' is protected
        POST /subjects/t-eu-value/versions bytes => 4
        DELETE /subjects/t-eu-value => [1]"#,
    );
}

#[test]
fn an_import_keeps_a_guid_unless_another_schema_has_it() {
    let guid = Uuid::max();
    Registry::default().play(&format!(
        r#"PUT /mode {{"mode":"IMPORT"}} => IMPORT
        POST /subjects/a/versions {{"schema":"\"int\"","id":1,"guid":"{guid}"}} => {{"id":1}}
        POST /subjects/b/versions {{"schema":"\"long\"","id":2,"guid":"{guid}"}} => 42205
        compact
        GET /schemas/guids/{guid} => int"#
    ));
}

#[test]
fn after_the_highest_id_come_ids_that_were_never_used() {
    for (highest, copy, first) in
        [(i32::MAX, None, 4), (i32::MAX, Some(Uuid::max()), 1004), (i32::MAX - 500, Some(Uuid::max()), 1004)]
    {
        let mut registry = Registry { copy, ..Registry::default() };
        for id in [1, 3, highest] {
            let key = json!({"keytype": "SCHEMA", "subject": "old", "version": id});
            registry.write(key, Some(&json!({"id": id, "schema": "\"int\""}).to_string()));
        }
        registry.play(&format!(
            "POST /subjects/a/versions long => :{first}}}
            DELETE /subjects/a => [1]
            DELETE /subjects/a?permanent=true => [1]
            compact
            POST /subjects/a/versions string => :{}}}",
            first + 1
        ));
    }
}

#[test]
fn a_schema_that_was_stored_rounded_neither_overtakes_later_versions_nor_is_refused() {
    let body = |keywords: &str| json!({"schemaType": "JSON", "schema": format!("{{{keywords}}}")});
    let exact = body(&format!(r#""type":"number","maximum":{}"#, "9".repeat(38)));
    let (rounded, later) = (body(r#""type":"number","maximum":1e38"#), body(r#""type":"number""#));
    let mut explicit = exact.clone();
    explicit["version"] = json!(-1);
    Registry::default().play(&format!(
        r#"POST /subjects/a/versions {rounded} => {{"id":1}}
        POST /subjects/a/versions {later} => {{"id":2}}
        POST /subjects/a/versions {exact} => {{"id":1}}
        POST /subjects/a/versions {explicit} => 409
        PUT /config/a {{"compatibility":"NONE"}} => NONE
        POST /subjects/a/versions {exact} => {{"id":1}}
        POST /subjects/b/versions {rounded} => {{"id":1}}
        PUT /mode/b {{"mode":"READONLY"}} => READONLY
        POST /subjects/b/versions {exact} => {{"id":1}}
        DELETE /mode/b => READONLY
        POST /subjects/b/versions {exact} => {{"id":3}}"#
    ));
}

#[test]
fn metadata_without_a_schema_takes_effect_even_if_an_older_version_has_it() {
    let mut registry = Registry::default();
    registry.play("POST /subjects/a/versions int => 1");
    for owner in ["ann", "bob", "ann", "ann"] {
        let body = json!({"metadata": {"properties": {"owner": owner}}});
        registry.play(&format!(
            "POST /subjects/a/versions {body} => id\nGET /subjects/a/versions/latest => {owner}"
        ));
    }
    registry.play("GET /subjects/a/versions => [1,2,3,4]");
}

#[test]
fn an_import_gives_no_id_to_another_schema() {
    let guid = crate::SchemaSource { text: r#""int""#.into(), ..Default::default() }.guid();
    Registry::default().play(&format!(
        r#"POST /subjects/a/versions int => {{"id":1}}
        POST /subjects/b/versions {{"schema":"\"int\"","ruleSet":{{"domainRules":[{{"name":"mask"}}]}}}} => {{"id":2}}
        DELETE /subjects/a => [1]
        DELETE /subjects/a?permanent=true => [1]
        PUT /mode?force=true {{"mode":"IMPORT"}} => IMPORT
        POST /subjects/b/versions {{"schema":"\"int\"","id":2,"version":1}} => 42205
        POST /subjects/a/versions {{"schema":"\"long\"","id":1,"guid":"{guid}"}} => 42205
        POST /subjects/a/versions {{"schema":"\"int\"","id":1,"guid":"{guid}"}} => {{"id":1}}"#
    ));
}

#[test]
fn a_repaired_text_keeps_both_guids_in_an_import() {
    let text = "syntax = \"proto3\";\n\noption (a) = { gte : -90 };\n";
    let source = crate::SchemaSource { text: text.into(), ..Default::default() };
    let body = json!({"schemaType": "PROTOBUF", "schema": text, "id": 1, "guid": Uuid::max()});
    Registry::default().play(&format!(
        r#"PUT /mode {{"mode":"IMPORT"}} => IMPORT
        POST /subjects/a/versions {body} => {{"id":1}}
        DELETE /subjects/a => [1]
        DELETE /subjects/a?permanent=true => [1]
        POST /subjects/a/versions {body} => {{"id":1}}
        GET /schemas/guids/{}?normalize=false => {}"#,
        source.guid(),
        Uuid::max()
    ));
}

#[test]
fn many_indirect_references_are_slow_work_but_no_comparison() {
    let mut registry = Registry::default();
    registry.play(WITH_REFERENCES);
    let permits = |_: SubjectPermission, topic: Option<&str>| topic == Some("t");
    let context =
        RegistryContext { cluster_id: "", copy: None, permits: Some(&permits), is_protected: &|_| false };
    for (count, status) in [(1, Some(404)), (500, None), (501, Some(422))] {
        let references = vec![json!({"name": "City", "subject": "city", "version": 1}); count];
        let body = json!({"schema": "[]", "references": references}).to_string();
        let request = RegistryRequest::new("POST", "/subjects/t-value?a=/b".into(), body);
        assert_eq!(registry.state.respond_quickly(&request, &context).map(|it| it.0.status), status);
        assert!(!request.may_compare());
    }
    for target in ["/subjects/a/versions", "/compatibility/subjects/a/versions/1"] {
        assert!(RegistryRequest::new("POST", target.into(), String::new()).may_compare());
    }
}

#[test]
fn only_a_comparison_is_left_to_the_slow_path() {
    let mut registry = Registry::default();
    registry.play("POST /subjects/a/versions int => 1");
    let context = RegistryContext { cluster_id: "", copy: None, permits: None, is_protected: &|_| false };
    for (target, kind, is_quick) in [
        ("/subjects/a", "long", true),
        ("/subjects/a/versions", "int", true),
        ("/subjects/a/versions", "long", false),
        ("/compatibility/subjects/a/versions", "long", false),
    ] {
        let body = json!({"schema": json!(kind).to_string()}).to_string();
        let request = RegistryRequest::new("POST", target.into(), body);
        let expected = is_quick.then(|| registry.state.respond(&request, &context));
        assert_eq!(registry.state.respond_quickly(&request, &context), expected, "{target} {kind}");
    }
}

#[test]
fn a_deleted_schema_returns_with_its_id() {
    let mut registry = Registry::default();
    for (subject, id) in [("a", 1), ("b", 1)] {
        registry.play(&format!(
            r#"POST /subjects/{subject}/versions int => {{"id":{id}}}
            POST /subjects/other/versions long => {{"id":2}}
            compact
            GET /schemas/ids/1 => int
            DELETE /subjects/{subject} => [1]
            DELETE /subjects/{subject}?permanent=true => [1]
            compact
            GET /schemas/ids/1 => 40403"#
        ));
    }
    let placeholder = json!({"schema": ID_PLACEHOLDER});
    registry.play(&format!(
        r#"POST /subjects/p/versions {placeholder} => {{"id":3}}
        DELETE /subjects/p => [1]
        DELETE /subjects/p?permanent=true => [1]
        POST /subjects/p/versions {placeholder} => {{"id":4}}
        GET /schemas/ids/3 => 40403"#
    ));
}

#[test]
fn an_id_does_not_return_if_a_reference_has_changed() {
    let mut registry = Registry::default();
    for (size, ids) in [(1, [1, 2, 3]), (2, [4, 5, 6]), (1, [1, 2, 3])] {
        for (line, id) in
            WITH_REFERENCES.replace(r#"size\":1"#, &format!(r#"size\":{size}"#)).lines().zip(ids)
        {
            registry.play(&format!("{} => :{id}}}", line.split_once(" => ").unwrap().0));
        }
        for subject in ["t-value", "cities", "city"] {
            registry.play(&format!(
                "DELETE /subjects/{subject} => 1\nDELETE /subjects/{subject}?permanent=true => 1"
            ));
        }
        registry.compact_and_restart();
    }
}

#[test]
fn an_id_resolves_if_an_earlier_release_has_given_its_schema_another_one() {
    let (mut registry, guid) =
        (Registry::default(), crate::SchemaSource { text: r#""int""#.into(), ..Default::default() }.guid());
    let retirement = json!({"id": 1, "guid": guid, "exclusive": true}).to_string();
    registry.write(json!({"keytype": "NOOP", "subject": "drave.retired.id.1"}), Some(&retirement));
    registry.write(
        json!({"keytype": "SCHEMA", "subject": "a", "version": 1}),
        Some(r#"{"id":2,"schema":"\"int\""}"#),
    );
    registry.play("GET /schemas/ids/1 => int\nPOST /subjects/b/versions int => :2}");
}

#[test]
fn a_map_that_an_earlier_release_did_not_compare_stays_registered() {
    let body = |values: &str, title: &str| {
        let schema = json!({"title": title, "additionalProperties": {"type": values}});
        json!({"schemaType": "JSON", "schema": schema.to_string()})
    };
    let (first, second, third) = (body("integer", "a"), body("string", "a"), body("string", "b"));
    Registry::default().play(&format!(
        r#"PUT /config/a {{"compatibility":"NONE","compatibilityPolicy":"LENIENT"}} => NONE
        POST /subjects/a/versions {first} => {{"id":1}}
        POST /subjects/a/versions {second} => {{"id":2}}
        PUT /config/a {{"compatibility":"FULL_TRANSITIVE"}} => FULL
        compact
        POST /subjects/a {second} => "id":2
        POST /subjects/a/versions {first} => {{"id":1}}
        POST /subjects/a/versions {second} => {{"id":2}}
        POST /compatibility/subjects/a/versions {second} => true
        POST /compatibility/subjects/a/versions/1 {second} => false
        POST /subjects/a/versions {third} => version 1
        DELETE /subjects/a/versions/1 => 1
        POST /subjects/a/versions {third} => {{"id":3}}"#
    ));
}
