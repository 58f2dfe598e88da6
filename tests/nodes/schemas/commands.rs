//! `drave schema import`, `verify` and `add`, and `drave produce` to a topic with a schema.

use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;
use crate::support::port::Port;
use crate::support::process::Output;
use serde_json::json;

/// Contains version 1 of each subject, with its id and its schema.
fn export_of(versions: &[(&str, i32, &str)]) -> String {
    let lines = versions.iter().map(|(subject, id, schema)| {
        let version = json!({"subject": subject, "version": 1, "id": id, "schema": schema});
        json!({"subject": subject, "versions": [version]})
    });
    lines.chain([json!({"versions": []})]).map(|line| line.to_string() + "\n").collect()
}

fn import(user: &User, versions: &[(&str, i32, &str)]) -> Output {
    user.run("drave", &["schema", "import", "-"], &export_of(versions))
}

#[test]
fn an_import_with_a_fault_anywhere_changes_nothing() {
    let broker = Broker::start(&[REGISTRY]);
    let user = User::of(&broker.address());
    assert_eq!([user.register("old", "int"), user.register("gone", "float")], [1, 2]);
    shell(&user, "drave schema delete gone --permanent -y; drave schema set frozen --mode readonly");
    let (before, long) = (user.drave("schema export").ok(), r#""long""#);
    let file = [("valid", 10, long), ("invalid", 11, "{"), ("old", 12, long), ("frozen", 13, long)];
    let said = import(&user, &[&file[..], &[("taken", 1, long), ("retired", 2, long)]].concat()).failed();
    for part in ["nothing was imported", "invalid@1", "old@1", "frozen@1", "taken@1", "retired@1"] {
        assert!(said.contains(part), "{part}: {said}");
    }
    let said = user.run("drave", &["schema", "import", "-"], r#" [{"versions": []}]"#).failed();
    assert!(said.contains("this is a JSON array") && said.contains("jq -c '.[]'"), "{said}");
    assert_eq!(user.drave("schema export").ok(), before);
    assert_eq!(user.register("new", "string"), 3);
}

#[test]
fn an_import_that_is_refused_halfway_reserves_its_ids_and_ends_import_mode() {
    let broker = Broker::start(&[REGISTRY]);
    let user = User::of(&broker.address());
    let large =
        json!({"type": "fixed", "name": "Large", "size": 1, "doc": "x".repeat(1_100_000)}).to_string();
    let file = [("small", 1, r#""int""#), ("large", 2, &large)];
    let said = import(&user, &file).failed();
    assert!(said.contains("stopped at large@1") && said.contains("has left import mode"), "{said}");
    assert!(user.register("new", "string") > 2);
    import(&user, &[file[0], ("large", 2, r#""long""#)]).ok();
}

#[test]
fn verification_lists_each_difference_between_two_registries() {
    let port = Port::reserve();
    let address = format!("127.0.0.1:{}", port.number());
    let brokers = [Broker::start(&[REGISTRY]), Broker::start(&[(REGISTRY.0, &address)])];
    let [own, other] = brokers.each_ref().map(|broker| User::of(&broker.address()));
    let verify = format!("schema verify --against http://{address}");
    assert!(own.drave(&verify).err.contains("the highest ids were not compared"));
    other.drave("schema set empty --mode readwrite").ok();
    let file = export_of(&[("empty", 1, "[]")]);
    let said =
        other.run("drave", &["schema", "import", "-", "--registry", &format!("http://{address}")], &file);
    assert!(said.failed().contains("nothing was imported"));
    own.drave("schema set empty --mode readonly").ok();
    assert!(own.drave(&verify).out.contains("mode of empty"));
    own.drave("schema set empty --mode readwrite").ok();
    for user in [&own, &other] {
        assert_eq!(["int", "long"].map(|name| user.register("t", name)), [1, 2]);
        user.drave("schema delete t@1 -y").ok();
    }
    assert!(own.drave(&verify).err.contains("agrees with"));
    // The properties name the old registry, which must not be compared with itself.
    own.drave("schema delete t@2 -y").ok();
    own.with_properties(&format!("schema.registry.url=http://{address}"), &verify).failed();
    own.refused(&format!("{verify} --registry http://{address}"), "another registry");
    assert_eq!([own.register("u", "int"), other.register("u", "string")], [1, 3]);
    assert_eq!(own.register("v", "double"), 3);
    shell(&other, "drave schema set u --compatibility none --mode readonly; drave schema set w --alias u");
    let output = own.drave(&verify);
    assert_eq!(output.status.code(), Some(1), "{output}");
    let rows = Vec::from_iter(output.out.lines().map(|row| row.replace('\t', "|")));
    let expected = [
        "version|t@2|id 2, soft-deleted|id 2",
        "version|u@1|id 1|id 3",
        "setting|compatibilityLevel of u|missing|NONE",
        "setting|mode of u|READWRITE|READONLY",
        "subject|v|present|missing",
        "setting|alias of w|missing|u",
    ];
    assert_eq!(rows[..6], expected);
    assert!(rows.len() == 7 && rows[6].starts_with("id|3|GUID "), "{output}");
}

#[test]
fn a_saved_response_is_unwrapped_and_plain_values_get_a_warning() {
    let broker = Broker::start(&[REGISTRY]);
    let user = User::of(&broker.address());
    user.register("t-value", "int");
    let again = "cd; drave schema show t-value -o json > SAVED.JSON; drave schema add t-value SAVED.JSON";
    assert_eq!(shell(&user, again), "t-value\t1\t1\n");
    let warnings = |args: &[&str], lines: &str| {
        let output = user.run("drave", &[&["produce"][..], args].concat(), lines);
        assert!(output.status.success(), "{output}");
        output.err.matches("has no schema id").count()
    };
    assert_eq!(warnings(&["t", "--encode"], "1\n  \n2\n"), 0);
    assert_eq!(user.drave("consume t --from start --exit --decode").ok(), "1\n2\n");
    let export = user.drave("consume t --from start --exit -o json").ok();
    assert_eq!([warnings(&["t"], &export), warnings(&["t", "--null", "none"], "none\n")], [0, 0]);
    assert_eq!([warnings(&["t"], "3\n4\n"), warnings(&["other"], "3\n")], [1, 0]);
}

#[test]
fn a_decoded_export_keeps_the_types_of_its_keys_and_values() {
    let broker = Broker::start(&[REGISTRY]);
    let user = User::of(&broker.address());
    // The copy has other ids, and its types in another order.
    let setup = r#"add() {
            echo "message $2 { optional int64 id = 1; } message $3 { optional int64 id = 1; }" |
                drave schema add $1-value - --format protobuf
            echo "[\"$4\",\"$5\"]" | drave schema add $1-key - --format avro
        }
        add t Paid Cancelled int long; add copy Cancelled Paid long int
        echo '{"id":1}' | drave produce t --encode --message Cancelled --key 1 --encode-key --key-message long
        echo '{"id":2}' | drave produce t --encode --message Paid --key 1 --encode-key -p 0"#;
    user.drave("topic create t --partitions 1").ok();
    shell(&user, setup);
    assert_eq!(user.drave("schema show t-value --types").ok(), "Paid\nCancelled\n");
    let export = |topic| user.drave(&format!("consume {topic} --from start --exit --decode -o json")).ok();
    let import = |options: &[&str], lines: &str| {
        user.run("drave", &[&["produce", "copy", "--encode"], options].concat(), lines)
    };
    let original = export("t");
    import(&["--encode-key"], &original).ok();
    let types = Vec::from_iter(export("copy").lines().map(|line| {
        let record: serde_json::Value = serde_json::from_str(line).unwrap();
        format!("{} {} {}", record["key_schema"]["type"], record["value_schema"]["type"], record["value"])
    }));
    assert_eq!(types, [r#""long" "Cancelled" "{\"id\":1}""#, r#""int" "Paid" "{\"id\":2}""#]);
    let lines = user.drave("consume t --from start --exit --decode");
    assert!(lines.err.contains("cannot restore the value of t:0:0"), "{lines}");
    let untyped = r#"{"topic":"t","partition":0,"offset":0,"timestamp":1,"key":null,"value":"{\"id\":1}","headers":[]}"#;
    assert!(import(&["--input", "json"], untyped).failed().contains("ambiguous"));
    for (outcome, warning) in [
        (import(&[], &lines.ok()), "ambiguous"),
        (import(&[], &original), "a key had a schema too"),
        (import(&["--encode-key", "--message", "Paid"], &original), "is Cancelled, not Paid"),
    ] {
        assert_eq!(outcome.err.matches(warning).count(), 1, "{outcome}");
        outcome.ok();
    }
}

#[test]
fn a_search_matches_decoded_records_and_prints_them_unchanged() {
    let broker = Broker::start(&[REGISTRY]);
    let user = User::of(&broker.address());
    user.register("t-key", "string");
    user.register("t-value", "long");
    user.drave("topic create t --partitions 1").ok();
    let produce = ["produce", "t", "--encode", "--encode-key", "--separator", ":"];
    user.run("drave", &produce, "\"ann\":17\n\"bob\":18\n").ok();
    for search in ["--key bob", "--grep 18", "--key bob --grep ^18$"] {
        let found = user.drave(&format!("consume t --from start --exit --format %o {search}"));
        assert!(found.out == "1" && !found.err.contains("decoded"), "{found}");
    }
    // The id 2, and 18 in Avro.
    assert_eq!(user.drave("consume t --from start --exit --grep 18").ok(), "\0\0\0\0\x02\x24\n");
    assert!(user.drave("topic copy t copy --key ann").err.ends_with("records copied: 1\n"));
}

#[test]
fn a_search_reads_the_bytes_of_records_that_it_cannot_decode_and_counts_them() {
    for settings in [&[REGISTRY][..], &[]] {
        let broker = Broker::start(settings);
        let user = User::of(&broker.address());
        user.drave("topic create t --partitions 1").ok();
        let values = "\0\0\0\0\x07ann\n\0\0\0\0\x07bob\n\0\0\0\0\x07{\"id\":1}\nplain\n";
        user.run("drave", &["produce", "t", "--key", "k"], values).ok();
        let search = |words: &str| user.drave(&format!("consume t --from start --exit --format %o {words}"));
        let found = search("--grep ann");
        assert!(found.status.success() && found.out == "0", "{found}");
        assert!(found.err.contains("t:0:1") && found.err.contains("skipped 1 record that"), "{found}");
        let found = search("--key other --grep ann");
        assert!(found.status.success() && !found.err.contains("decoded"), "{found}");
    }
}

#[test]
fn a_refused_deletion_leaves_the_schema_of_a_protected_topic_active() {
    let broker = Broker::start(&[REGISTRY]);
    let user = User::of(&broker.address());
    user.drave("topic create t --config drave.deletion.protection=true").ok();
    user.register("t-value", "int");
    assert!(user.drave("schema delete t-value@1 --permanent --yes").failed().contains("is protected"));
    user.drave("schema show t-value").ok();
    user.drave("topic set t drave.deletion.protection=false").ok();
    user.drave("schema delete t-value@1 --permanent --yes").ok();
}
