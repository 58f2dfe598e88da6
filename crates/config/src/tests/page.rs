//! Generates `docs/reference/configuration.md` and `docs/reference/keys-without-effect.md` from the table of keys.

use std::fmt::Write;
use std::path::Path;

use crate::{Key, Scope, UpdateMode, Validator, ValueType, expected, keys};

const BEGIN: &str = "<!-- keys: begin";
const END: &str = "<!-- keys: end -->";

/// The keys that a node uses.
fn tables() -> String {
    let mut page = String::new();
    broker_table(&mut page);
    inherited_table(&mut page, "Topic settings", Scope::Topic);
    inherited_table(&mut page, "Group settings", Scope::Group);
    inherited_table(&mut page, "Client metrics settings", Scope::ClientMetrics);
    page
}

fn keys_without_effect() -> String {
    let mut page = String::new();
    names(
        &mut page,
        "Broker settings that prevent startup",
        keys::of(Scope::Broker).filter(|key| keys::is_unenforced(key)),
    );
    for (title, scope) in [
        ("Broker settings with no effect", Scope::Broker),
        ("Topic settings with no effect", Scope::Topic),
        ("Group settings with no effect", Scope::Group),
    ] {
        names(&mut page, title, keys::of(scope).filter(|key| !key.has_effect() && !keys::is_unenforced(key)));
    }
    page
}

fn broker_table(page: &mut String) {
    *page += "\n## Broker settings\n\n| setting | default | valid values | dynamic update | description |\n\
              |---|---|---|---|---|\n";
    for key in keys::of(Scope::Broker).filter(|key| key.has_effect() && !key.internal) {
        let mode = match key.mode {
            UpdateMode::ReadOnly => "",
            UpdateMode::PerBroker => "per broker",
            UpdateMode::ClusterWide => "cluster-wide",
        };
        let default = default(key);
        let value = value(key);
        writeln!(page, "| `{}` | {default} | {value} | {mode} | {} |", key.name, key.doc).unwrap();
    }
}

fn inherited_table(page: &mut String, title: &str, scope: Scope) {
    write!(
        page,
        "\n## {title}\n\n| setting | default | valid values | broker default | description |\n\
         |---|---|---|---|---|\n"
    )
    .unwrap();
    for key in keys::of(scope).filter(|key| key.has_effect() && !key.internal) {
        let broker = key.broker.map_or(String::new(), |name| format!("`{name}`"));
        let default = default(key);
        let value = value(key);
        writeln!(page, "| `{}` | {default} | {value} | {broker} | {} |", key.name, key.doc).unwrap();
    }
}

fn names(page: &mut String, title: &str, keys: impl Iterator<Item = &'static Key>) {
    let names: Vec<_> = keys.map(|key| format!("`{}`", key.name)).collect();
    write!(page, "\n## {title}\n\n{}\n", names.join(", ")).unwrap();
}

fn default(key: &Key) -> String {
    let text = match (key.default, key.kind) {
        (Some(number), ValueType::Long) if number == i64::MAX.to_string() => "no limit".into(),
        (Some(number), ValueType::Int) if number == i32::MAX.to_string() => "no limit".into(),
        (Some(text), _) if !text.is_empty() => format!("`{text}`"),
        _ => String::new(),
    };
    text.replace(',', ", ")
}

/// The valid values, without the limits of the type itself.
fn value(key: &Key) -> String {
    match (key.kind, key.rule) {
        (ValueType::Int | ValueType::Short | ValueType::Long, Validator::Any) => "an integer".into(),
        (ValueType::Int | ValueType::Short | ValueType::Long, Validator::AtLeast(least)) => {
            format!("at least {least}")
        }
        (ValueType::Text, Validator::Any) => "text".into(),
        _ => expected(key),
    }
}

#[test]
fn the_configuration_pages_are_up_to_date() {
    check_page("reference/configuration.md", &tables());
    check_page("reference/keys-without-effect.md", &keys_without_effect());
}

pub(super) fn check_page(name: &str, lists: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(name);
    let page = std::fs::read_to_string(&path).unwrap();
    let (intro, rest) = page.split_once(BEGIN).unwrap();
    let (mark, _) = rest.split_once('\n').unwrap();
    let expected_page = format!("{intro}{BEGIN}{mark}\n{lists}\n{END}\n");
    if std::env::var_os("DRAVE_BLESS").is_some() {
        std::fs::write(&path, &expected_page).unwrap();
    }
    let page = std::fs::read_to_string(&path).unwrap();
    assert!(page == expected_page, "docs/{name} is outdated; DRAVE_BLESS=1 regenerates it");
}
