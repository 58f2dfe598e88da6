//! The direction of imports between modules and packages, and their map in docs/architecture.md.

use crate::paths::Segments;
use crate::report;
use crate::source::{PACKAGES, ProductSource, Source, product, root, sources};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;

const CLI: &str = "crates/cli/src/";
/// From the top. A module imports only from later rows.
const CLI_LAYERS: &[&[&str]] =
    &[&["program", "console"], &["commands", "kafka"], &["operations"], &["terminal"]];

type Imports<'a> = BTreeMap<Segments<'a>, BTreeSet<Segments<'a>>>;

/// Packages without `kafka-protocol` among their dependencies cannot name messages anyway.
#[test]
fn only_handlers_and_services_name_messages() {
    let names_messages = |source: &&ProductSource| {
        source.path.starts_with("src/")
            && !source.path.starts_with("src/api/")
            && !source.path.starts_with("src/services/")
            && source.code.iter().any(|line| {
                line.contains("kafka_protocol::messages")
                    && !line.contains("kafka_protocol::messages::ApiKey;")
            })
    };
    report(product().iter().filter(names_messages).map(|source| source.path.clone()).collect());
}

/// Background tasks belong in `src/services`, where one list starts and stops them.
#[test]
fn handlers_spawn_no_tasks() {
    report(lines_with("src/api/", |word| word.split("::").any(|name| name.starts_with("spawn"))));
}

#[test]
fn services_do_not_import_handlers() {
    report(lines_with("src/services/", |word| {
        word.contains("::") && word.split("::").any(|name| name == "api")
    }));
}

/// The lines of product code in `folder` with a banned name or path.
fn lines_with(folder: &str, is_banned: fn(&str) -> bool) -> Vec<String> {
    let is_separator = |c: char| !c.is_alphanumeric() && !"_:".contains(c);
    let mut found = vec![];
    for source in product_in(folder) {
        let lines = source.code.iter().filter(|line| line.split(is_separator).any(is_banned));
        found.extend(lines.map(|line| format!("{}: {}", source.path, line.trim())));
    }
    found
}

fn product_in(folder: &str) -> impl Iterator<Item = &'static ProductSource> {
    product().iter().filter(move |source| source.path.starts_with(folder))
}

#[test]
fn only_the_console_and_main_import_cli() {
    let users = ["src/console/", "src/main.rs"];
    let others = product_in("src/").filter(|it| !users.iter().any(|user| it.path.starts_with(user)));
    let wrong = others.filter(|source| source.paths().iter().any(|path| path[0] == "cli"));
    report(wrong.map(|source| format!("{} imports cli: use client", source.path)).collect());
}

/// Items of the crate's root belong to no layer, so they cannot hide an import.
#[test]
fn cli_imports_only_lower_layers() {
    let layer = |name: &str| CLI_LAYERS.iter().position(|layer| layer.contains(&name));
    let mut wrong = vec![];
    for source in product_in(CLI) {
        let module = source.module();
        let Some(&own) = module.get(1) else { continue };
        assert!(layer(own).is_some(), "add {own} to CLI_LAYERS");
        for path in source.paths().iter().filter(|path| path[0] == "crate") {
            let is_allowed = match path[1] {
                "commands" if own == "commands" => path.get(2) == module.get(2),
                other => other == own || layer(other) > layer(own),
            };
            if !is_allowed {
                wrong.push(format!("{} imports {}: move it to a lower layer", source.path, path.join("::")));
            }
        }
    }
    report(wrong);
}

/// Compares siblings at every depth, each with its submodules. A module may use the items of its parents.
#[test]
fn cli_has_no_import_cycle() {
    let mut imports = Imports::new();
    for source in product_in(CLI) {
        let module = source.module();
        for path in source.paths() {
            if let Some(fork @ 1..) = module.iter().zip(&path).position(|(own, other)| own != other) {
                imports.entry(module[..=fork].to_vec()).or_default().insert(path[..=fork].to_vec());
            }
        }
    }
    let wrong = imports.keys().filter(|module| imports_itself(module, &imports));
    report(wrong.map(|module| format!("{} is part of an import cycle", module.join("::"))).collect());
}

fn imports_itself<'a>(module: &Segments<'a>, imports: &Imports<'a>) -> bool {
    let (mut reached, mut pending) = (BTreeSet::new(), vec![module]);
    while let Some(next) = pending.pop() {
        pending.extend(imports.get(next).into_iter().flatten().filter(|other| reached.insert(*other)));
    }
    reached.contains(module)
}

/// The name under which other packages import it.
pub fn package(source: &ProductSource) -> &str {
    source.path.split_once("/src/").map_or("drave", |(folder, _)| folder.trim_start_matches("crates/"))
}

#[test]
fn the_architecture_page_maps_the_tree() {
    let page = fs::read_to_string(root().join("docs/architecture.md")).unwrap();
    let module = |source: Source| source.path.rsplit_once('/').map(|(folder, _)| folder.to_owned());
    let modules =
        sources(&["src"]).into_iter().filter_map(module).filter(|folder| folder.split('/').count() == 2);
    let places: BTreeSet<String> =
        modules.chain(PACKAGES.iter().map(|package| format!("{package}/"))).collect();
    let missing = places.into_iter().filter(|place| !page.contains(&format!("`{place}`")));
    report(missing.map(|place| format!("docs/architecture.md does not mention {place}")).collect());
}

#[test]
fn packages_depend_only_on_later_rows_of_the_architecture_page() {
    let page = fs::read_to_string(root().join("docs/architecture.md")).unwrap();
    let row = |package: &str| page.find(&format!("\n| `{package}/` |")).expect(package);
    let mut wrong = vec![];
    for package in PACKAGES {
        let manifest = fs::read_to_string(root().join(package).join("Cargo.toml")).unwrap();
        let section = manifest.split("\n[").find(|section| section.starts_with("dependencies]"));
        let names: Vec<&str> =
            section.unwrap_or_default().lines().filter_map(|line| line.split(['.', ' ']).next()).collect();
        let used = PACKAGES.iter().filter(|other| names.contains(&other.trim_start_matches("crates/")));
        let above = used.filter(|other| row(other) < row(package));
        wrong.extend(above.map(|other| format!("{package} depends on {other}, which is listed above it")));
    }
    report(wrong);
}
