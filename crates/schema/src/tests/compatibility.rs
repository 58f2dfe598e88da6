//! Each row has a reader, a writer, and the beginning of the finding.

use super::*;

#[track_caller]
fn check(kind: SchemaType, template: &str, rows: &[(&str, &str, &str)]) {
    for (reader, writer, expected) in rows {
        let [read, written] = [reader, writer].map(|part| template.replace('@', part).replace('\'', "\""));
        let found = compare(kind, &read, &written).take_findings().concat();
        assert!(
            found.starts_with(expected) && found.is_empty() == expected.is_empty(),
            "{reader} reads {writer}: {found}"
        );
    }
}

#[test]
fn avro() {
    check(
        SchemaType::Avro,
        "{'type':'record','name':'R','fields':[{'name':@}]}",
        &[
            ("'a','type':'long'", "'a','type':'int'", ""),
            ("'a','type':'int'", "'a','type':'long'", "TYPE_MISMATCH at a"),
            ("'b','type':'int'", "'a','type':'int'", "READER_FIELD_MISSING_DEFAULT_VALUE at b"),
            ("'b','type':'int','default':1", "'a','type':'int'", ""),
            ("'b','type':'int','aliases':['a']", "'a','type':'int'", ""),
            ("'a','type':['null','R']", "'a','type':['R']", ""),
            ("'a','type':['R']", "'a','type':['null','R']", "MISSING_UNION_BRANCH at a"),
        ],
    );
    check(
        SchemaType::Avro,
        "{'type':'enum','name':@}",
        &[
            ("'n.E','symbols':['A','B']", "'E','symbols':['A']", ""),
            ("'F','symbols':['A']", "'E','symbols':['A']", "NAME_MISMATCH"),
            ("'E','symbols':['A']", "'E','symbols':['B']", "MISSING_ENUM_SYMBOLS"),
            ("'F','aliases':['E'],'symbols':['A'],'default':'A'", "'E','symbols':['B']", ""),
        ],
    );
}

#[test]
fn protobuf() {
    check(
        SchemaType::Protobuf,
        "syntax = 'proto3'; message M { @ }",
        &[
            ("bool b = 1; repeated bytes c = 2;", "int64 a = 1; string c = 2; M d = 3;", ""),
            ("sint32 a = 1;", "int32 a = 1;", "FIELD_SCALAR_KIND_CHANGED at M.a"),
            ("M a = 1;", "bytes a = 1;", "FIELD_KIND_CHANGED at M.a"),
            (
                "map<string, float> b = 1;",
                "map<string, int32> a = 1;",
                "FIELD_SCALAR_KIND_CHANGED at M.b.value",
            ),
            ("", "message N {}", "MESSAGE_REMOVED at M.N"),
            ("oneof o { bool a = 1; bool b = 2; }", "bool a = 1;", ""),
            (
                "oneof o { bool a = 1; bool b = 2; }",
                "bool a = 1; bool b = 2;",
                "MULTIPLE_FIELDS_MOVED_TO_ONEOF at M.o",
            ),
            ("oneof o { bool a = 1; }", "oneof o { bool a = 1; bool b = 2; }", "ONEOF_FIELD_REMOVED at M.o"),
            ("oneof p { bool a = 1; }", "oneof o { bool a = 1; bool b = 2; }", "ONEOF_FIELD_REMOVED at M.o"),
            ("oneof o { bool a = 1; } bool b = 2;", "oneof o { bool a = 1; bool b = 2; }", ""),
            ("", "oneof o { bool a = 1; bool b = 2; }", ""),
        ],
    );
}

#[test]
fn json_schema() {
    let (text, closed) = ("'properties':{'b':{'type':'string'}}", "'additionalProperties':false");
    check(
        SchemaType::Json,
        "{'properties':{'a':{@},'next':{'$ref':'#'}}}",
        &[
            ("'type':['number','null']", "'type':'integer'", ""),
            ("'type':'integer'", "'type':'number'", "TYPE_CHANGED at a"),
            ("'maxLength':1", "'maxLength':2", "MAX_LENGTH_DECREASED at a"),
            ("'multipleOf':0.1", "'multipleOf':0.3", ""),
            ("'const':1", "'enum':[1,2]", "ENUM_ARRAY_NARROWED at a"),
            ("'oneOf':[{'enum':[1,2]},{'const':1}]", "'oneOf':[{'const':1},{'const':2}]", ""),
            (text, "'type':'object'", "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL at a.b"),
            (text, closed, ""),
            (closed, text, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL at a.b"),
            (&format!("{text},'required':['b']"), text, "REQUIRED_ATTRIBUTE_ADDED at a.b"),
            ("'items':[{'type':'null'}]", "'items':[]", "TYPE_CHANGED at a.0"),
        ],
    );
    check(
        SchemaType::Json,
        "{'$schema':'https://json-schema.org/draft/2020-12/schema',@}",
        &[
            (text, "'type':'object','unevaluatedProperties':false", ""),
            ("'type':'array','unevaluatedItems':false", "'prefixItems':[{}]", "TYPE_CHANGED at 0"),
            ("'contains':{},'maxContains':3", "'contains':{}", "MAX_CONTAINS_ADDED"),
        ],
    );
}

#[test]
fn the_lenient_policy_compares_maps() {
    let map = |values: &str| format!("'additionalProperties':{values}");
    let (integers, strings) = (map("{'type':'integer'}"), map("{'type':'string'}"));
    let (optional, required) =
        (map("{'properties':{'a':{}}}"), map("{'properties':{'a':{}},'required':['a']}"));
    let patterns = |name| format!("'patternProperties':{{'^a':{{'type':'{name}'}}}}");
    for (reader, writer, expected) in [
        (&strings, &integers, "TYPE_CHANGED at *"),
        (&required, &optional, "REQUIRED_ATTRIBUTE_ADDED at *.a"),
        (&integers, &map("true"), "TYPE_CHANGED at *"),
        (&map("false"), &integers, "TYPE_CHANGED at *"),
        (&patterns("string"), &patterns("integer"), "TYPE_CHANGED at ^a"),
        (&map("{'type':'number'}"), &integers, ""),
        (&optional, &map("{'type':'object'}"), ""),
        (&map("false"), &"'properties':{'a':{}}".into(), ""),
    ] {
        let [read, written] =
            [reader, writer].map(|it| parse(SchemaType::Json, &format!("{{{it}}}").replace('\'', "\"")));
        let mut cx = SchemaComparison::default();
        cx.is_lenient = true;
        read.check_reads(&written, &mut cx);
        let found = cx.take_findings().concat();
        assert!(
            found.starts_with(expected) && found.is_empty() == expected.is_empty(),
            "{reader}, {writer}: {found}"
        );
    }
}

#[test]
fn a_finding_names_only_keywords_of_the_schemas() {
    let state = r#"{"type":"string","enum":["new"]}"#;
    let optional = format!(r#"{{"anyOf":[{state},{{"type":"null"}}]}}"#);
    let found = compare(SchemaType::Json, &optional, state).take_findings().concat();
    assert!(found.contains("anyOf cannot read enum and string") && !found.contains("allOf"), "{found}");
}
