//! `drave produce` with an export that another tool has changed.

use crate::fixtures::user::User;
use crate::support::broker::Broker;

#[test]
fn an_edited_export_becomes_values_only_with_a_warning() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    let line = "{\"topic\":\"t\",\"offset\":0,\"key\":\"a\",\"value\":\"b\",\"headers\":[]}\n";
    for input in [line, &line.replace('{', "{\n")] {
        let produced = user.run("drave", &["produce", "values"], input);
        assert!(produced.status.success() && produced.err.contains("--input json"), "{produced}");
    }
    for format in ["lines", "json"] {
        let produced = user.run("drave", &["produce", "copy", "--input", format], line);
        assert!(!produced.err.contains("--input"), "{produced}");
    }
    assert_eq!(user.drave("consume copy --from start --exit").ok(), format!("{line}b\n"));
}
