//! Rules for the source code: sizes, comments and names. Banned calls are in clippy.toml.

#[path = "tidy/layers.rs"]
mod layers;
#[path = "tidy/manual.rs"]
mod manual;
#[path = "tidy/paths.rs"]
mod paths;
#[path = "tidy/source.rs"]
mod source;

use source::{PACKAGES, ProductSource, Source, product, root, sources};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

/// Longest function, in lines that are neither blank nor comment.
const FUNCTION_LINES: usize = 70;
/// Widest comment. rustfmt limits only the code.
const COMMENT_COLUMNS: usize = 120;
/// Longest file, in such lines, without its test modules.
const FILE_LINES: usize = 800;
/// The most files with methods of one type. Each of them sees all its fields.
const FILES_PER_TYPE: usize = 3;
/// The types that are spread over more files, with their package. No type may be added, and no number raised.
const SPREAD_TYPES: &[(&str, &str, usize)] = &[
    ("backup", "Restore", 6),
    ("client", "ClusterClient", 25),
    ("config", "BrokerConfig", 4),
    ("coordinator", "ClassicGroup", 8),
    ("coordinator", "ConsumerProtocolGroup", 6),
    ("coordinator", "GroupDraft", 4),
    ("coordinator", "GroupMachine", 14),
    ("drave", "SchemaRegistry", 6),
    ("mirror", "Mirror", 25),
    ("peer", "QuorumAdmin", 4),
    ("placement", "DraftLayout", 5),
    ("replication", "Fetcher", 5),
    ("replication", "Inner", 8),
    ("replication", "Reconciler", 13),
    ("replication", "Replica", 11),
    ("replication", "State", 7),
    ("replication", "TieringTask", 4),
    ("schema", "AvroSchema", 6),
    ("schema", "ProtobufSchema", 4),
    ("schema", "RegistryCall", 10),
    ("share", "LedPartition", 9),
    ("share", "SharePartition", 13),
    ("storage", "LogReader", 9),
    ("storage", "LogView", 5),
    ("storage", "LogWriter", 18),
    ("storage", "Segment", 6),
    ("tiered", "RemoteLog", 6),
    ("tiered", "RemoteStore", 11),
];

/// Text that must not appear in product code or its comments.
const BANNED: &[&str] = &["TODO", "FIXME", "allow(dead_code", "allow(unused", "allow(clippy::disallowed"];

/// The attribute that enables clippy.toml for the product code of a crate, without white space.
const CLIPPY_BANS: &str = "#![cfg_attr(not(test),warn(clippy::disallowed_macros,clippy::disallowed_methods,clippy::disallowed_types))]";

/// Functions that would make text of users a part of the console's pages, or round their numbers.
const BANNED_IN_PAGES: &[&str] =
    &["innerHTML", "outerHTML", "insertAdjacentHTML", "setHTML", "document.write", "eval(", "JSON.parse"];

/// Words that open a comment whose noun is missing: "What waits", "Those that follow".
const MISSING_NOUNS: &[&str] = &["What", "Who", "Whoever", "Whom", "Whose", "Those"];

/// Names that several public types share. No name may be added. `Output` has one definition for each build of
/// `seam::net`.
const AMBIGUOUS_TYPES: &[&str] = &["Output"];

#[test]
fn each_crate_enables_the_bans_of_clippy() {
    let is_root = |source: &&ProductSource| {
        ["src/lib.rs", "src/main.rs"].iter().any(|root| source.path.ends_with(root))
    };
    let lacks_bans = |source: &&ProductSource| !source.code.concat().replace(' ', "").contains(CLIPPY_BANS);
    let wrong = product().iter().filter(is_root).filter(lacks_bans);
    report(wrong.map(|source| format!("{} lacks {CLIPPY_BANS}", source.path)).collect());
}

#[test]
fn functions_and_files_are_short() {
    let mut wrong = vec![];
    for source in product() {
        let lines = live(&source.code);
        if lines > FILE_LINES {
            wrong.push(format!("{} has {lines} lines of code, {FILE_LINES} are allowed", source.path));
        }
        for (name, lines) in functions(&source.code).into_iter().filter(|(_, lines)| *lines > FUNCTION_LINES)
        {
            wrong.push(format!("{}: {name} has {lines} lines, {FUNCTION_LINES} are allowed", source.path));
        }
    }
    report(wrong);
}

/// A further `impl` file splits the text, but not the state.
#[test]
fn the_methods_of_a_type_stand_in_few_files() {
    let mut files: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
    for source in product() {
        for name in source.code.iter().filter_map(|line| inherent_impl(line)) {
            files.entry((layers::package(source), name)).or_default().insert(&source.path);
        }
    }
    let spread = files.iter().map(|((package, name), files)| (*package, *name, files.len()));
    let spread = Vec::from_iter(spread.filter(|(.., count)| *count > FILES_PER_TYPE));
    let new = spread.iter().filter(|found| !SPREAD_TYPES.contains(found));
    let new =
        new.map(|found| format!("{found:?}: extend one of its files, or give a part of its state a type"));
    let gone = SPREAD_TYPES.iter().filter(|listed| !spread.contains(listed));
    report(
        new.chain(gone.map(|listed| format!("{listed:?}: lower or remove it if it has shrunk"))).collect(),
    );
}

/// The type of a line such as `impl<'a> Name<'a> {`.
fn inherent_impl(line: &str) -> Option<&str> {
    let rest = line.strip_prefix("impl").filter(|rest| rest.ends_with(" {") && !rest.contains(" for "))?;
    let rest = if rest.starts_with('<') { rest.split_once("> ")?.1 } else { rest.strip_prefix(' ')? };
    rest.split(['<', ' ']).next()
}

/// Clippy cannot ban `Disk::remove` in one package only. `process_crash` removes a marker file.
#[test]
fn replication_removes_directories_in_one_module() {
    let mut wrong = vec![];
    for source in product() {
        let is_exempt = source.path.contains("/deletion/") || source.path.ends_with("/process_crash.rs");
        if source.path.contains("replication/") && source.text.contains("disk.remove(") && !is_exempt {
            wrong.push(format!("{} removes files: use partition::deletion", source.path));
        }
    }
    report(wrong);
}

#[test]
fn banned_text_is_absent() {
    let mut wrong = vec![];
    for source in product() {
        for banned in BANNED.iter().filter(|banned| source.text.contains(**banned)) {
            wrong.push(format!("{} has {banned}", source.path));
        }
    }
    report(wrong);
}

#[test]
fn pages_are_small_and_show_text_as_text() {
    let files = fs::read_dir(root().join("src/console/page")).unwrap();
    let files: Vec<PathBuf> = files.map(|file| file.unwrap().path()).collect();
    let texts: Vec<String> = files.iter().map(|path| fs::read_to_string(path).unwrap()).collect();
    let uses = texts.iter().zip(&files).flat_map(|(text, path)| {
        let banned = BANNED_IN_PAGES.iter().filter(|banned| text.contains(**banned));
        banned.map(|banned| format!("{} has {banned}", path.display()))
    });
    report(uses.collect());
}

#[test]
fn comments_open_with_their_subject() {
    let mut wrong = vec![];
    for source in sources(&[PACKAGES, &["src", "benches", "tests"]].concat()) {
        let mut was_comment = false;
        for (number, line) in source.text.lines().map(str::trim_start).enumerate() {
            let text = line.trim_start_matches(['/', '!']).trim_start();
            let is_comment = line.starts_with("//");
            let first = text.split(|c: char| !c.is_alphabetic()).next().unwrap_or_default();
            if is_comment && !was_comment && MISSING_NOUNS.contains(&first) {
                wrong.push(format!("{}:{}: {text}", source.path, number + 1));
            }
            was_comment = is_comment;
        }
    }
    report(wrong);
}

/// Except for tables, diagrams and addresses, which cannot be broken.
#[test]
fn comments_fit_on_the_screen() {
    let mut wrong = vec![];
    for source in sources(&[PACKAGES, &["src", "benches", "tests"]].concat()) {
        let mut is_diagram = false;
        for (number, line) in source.text.lines().enumerate() {
            let text = line.trim_start().trim_start_matches(['/', '!']).trim_start();
            is_diagram ^= text.starts_with("```");
            let is_prose = !is_diagram && !text.starts_with('|') && text.contains(' ');
            if is_prose && line.trim_start().starts_with("//") && line.chars().count() > COMMENT_COLUMNS {
                wrong.push(format!("{}:{}: longer than {COMMENT_COLUMNS} columns", source.path, number + 1));
            }
        }
    }
    report(wrong);
}

#[test]
fn a_public_type_name_means_one_thing() {
    let mut places: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for source in product() {
        for name in source.code.iter().filter_map(|line| public_type(line)) {
            places.entry(name).or_default().insert(source.path.clone());
        }
    }
    places.retain(|_, files| files.len() > 1);
    let new = places.iter().filter(|(name, _)| !AMBIGUOUS_TYPES.contains(&name.as_str()));
    let gone = AMBIGUOUS_TYPES.iter().filter(|name| !places.contains_key(**name));
    let new = new.map(|(name, files)| format!("{name} is defined in {files:?}"));
    report(
        new.chain(gone.map(|name| format!("{name} is unique now: remove it from AMBIGUOUS_TYPES"))).collect(),
    );
}

/// The type that a line without indentation makes public.
fn public_type(line: &str) -> Option<String> {
    let rest = line
        .strip_prefix("pub ")
        .or_else(|| line.strip_prefix("pub(")?.split_once(") ").map(|(_, rest)| rest))?;
    let (kind, rest) = rest.split_once(' ')?;
    let name = rest.chars().take_while(|c| c.is_alphanumeric()).collect();
    ["struct", "enum", "trait", "type"].contains(&kind).then_some(name)
}

/// A test that sleeps for seconds is slow or wrong. Hours stand for "for ever".
#[test]
fn tests_wait_for_conditions() {
    let seconds = |rest: &str| rest.chars().take_while(char::is_ascii_digit).count();
    let is_short = |rest: &str| (1..=2).contains(&seconds(rest));
    let sleeps = |source: &Source| source.text.split("sleep(Duration::from_secs(").skip(1).any(is_short);
    let tests = sources(&["tests", "storage/tests", "raft/tests"]);
    report(tests.into_iter().filter(sleeps).map(|source| source.path).collect());
}

fn report(wrong: Vec<String>) {
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

fn live(lines: &[String]) -> usize {
    lines.iter().filter(|line| !line.trim().is_empty()).count()
}

/// Name and length of each function with a body.
fn functions(code: &[String]) -> Vec<(String, usize)> {
    let mut found = vec![];
    for (at, line) in code.iter().enumerate() {
        let Some(name) = function_name(line) else { continue };
        if let Some(lines) = body_lines(&code[at..]) {
            found.push((name, lines));
        }
    }
    found
}

fn function_name(line: &str) -> Option<String> {
    let at = line.find("fn ").filter(|at| *at == 0 || line[..*at].ends_with(' '))?;
    let name: String = line[at + 3..].chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
    (!name.is_empty()).then_some(name)
}

fn body_lines(code: &[String]) -> Option<usize> {
    let mut depth = 0i32;
    let mut open = false;
    for (count, line) in code.iter().enumerate() {
        for c in line.chars() {
            match c {
                '{' => (depth, open) = (depth + 1, true),
                '}' => depth -= 1,
                ';' if !open => return None,
                _ => {}
            }
            if open && depth == 0 {
                return Some(live(&code[..=count]));
            }
        }
    }
    None
}
