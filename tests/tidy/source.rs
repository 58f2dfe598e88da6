//! Reads the files of the repository, and separates product code from tests, comments and literals.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The packages beside the program.
pub const PACKAGES: &[&str] = &[
    "crates/backup",
    "crates/cli",
    "crates/client",
    "crates/commit",
    "crates/common",
    "crates/config",
    "crates/coordinator",
    "crates/crc32c",
    "crates/credentials",
    "crates/host",
    "crates/metadata",
    "crates/mirror",
    "crates/mirror-fetcher",
    "crates/net",
    "crates/peer",
    "crates/placement",
    "raft",
    "crates/replication",
    "crates/schedule",
    "crates/schema",
    "crates/share",
    "crates/sqs",
    "storage",
    "crates/table",
    "crates/tiered",
    "crates/transport",
];

/// Tests that stand among the sources.
const TEST_PLACES: &[&str] = &["/tests/", "/tests.rs", "/scenarios/", "/testing/"];

pub struct Source {
    pub path: String,
    pub text: String,
}

pub struct ProductSource {
    pub path: String,
    /// The text without test modules.
    pub text: String,
    /// The same without comments and literals, line by line.
    pub code: Vec<String>,
}

pub fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

pub fn product() -> &'static [ProductSource] {
    static PRODUCT: LazyLock<Vec<ProductSource>> = LazyLock::new(read_product);
    &PRODUCT
}

fn read_product() -> Vec<ProductSource> {
    let folders: Vec<String> = PACKAGES.iter().map(|package| format!("{package}/src")).collect();
    let mut all = sources(&folders.iter().map(String::as_str).chain(["src"]).collect::<Vec<_>>());
    all.retain(|source| !TEST_PLACES.iter().any(|place| source.path.contains(place)));
    let product_part = |source: Source| {
        let text = without_test_modules(&source.text);
        ProductSource { path: source.path, code: strip(&text).lines().map(str::to_owned).collect(), text }
    };
    all.into_iter().map(product_part).collect()
}

pub fn sources(folders: &[&str]) -> Vec<Source> {
    read_files(folders, "rs")
}

pub fn read_files(folders: &[&str], extension: &str) -> Vec<Source> {
    let paths =
        files(folders).into_iter().filter(|path| path.extension().is_some_and(|end| end == extension));
    paths.map(|path| Source::read(&path)).collect()
}

pub fn files(folders: &[&str]) -> Vec<PathBuf> {
    let mut paths = vec![];
    folders.iter().for_each(|folder| collect(&root().join(folder), &mut paths));
    paths.sort();
    paths
}

/// Skips build directories, which Cargo marks as caches.
fn collect(folder: &Path, into: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if !path.is_dir() {
            into.push(path);
        } else if !path.join("CACHEDIR.TAG").exists() {
            collect(&path, into);
        }
    }
}

impl Source {
    pub fn read(path: &Path) -> Source {
        let text = fs::read_to_string(path).unwrap();
        let path = path.strip_prefix(root()).unwrap().to_string_lossy().into_owned();
        Source { path, text }
    }
}

/// Removes test modules and their declarations, wherever they are in the file.
fn without_test_modules(text: &str) -> String {
    let stripped = strip(text);
    let mut lines = text.lines().zip(stripped.lines()).peekable();
    let is_module = |code: &str| code.split(' ').take(2).any(|word| word == "mod");
    let mut kept = String::new();
    while let Some((line, code)) = lines.next() {
        if code != "#[cfg(test)]" || !lines.peek().is_some_and(|(_, next)| is_module(next)) {
            kept.extend([line, "\n"]);
            continue;
        }
        let mut depth = 0;
        for (_, code) in lines.by_ref() {
            depth = depth + code.matches('{').count() - code.matches('}').count();
            if depth == 0 {
                break;
            }
        }
    }
    kept
}

/// Replaces comments and literals by nothing, keeping the lines.
fn strip(text: &str) -> String {
    let mut code = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let skipped = literal_or_comment(rest);
        if skipped > 0 {
            code.extend(rest[..skipped].chars().filter(|c| *c == '\n'));
            rest = &rest[skipped..];
        } else {
            code.push(c);
            rest = &rest[c.len_utf8()..];
        }
    }
    code
}

/// Length of the comment, string or character literal that `text` begins with; 0 if it begins with neither.
fn literal_or_comment(text: &str) -> usize {
    let end_of = |needle: &str, from: usize| {
        text[from..].find(needle).map_or(text.len(), |at| from + at + needle.len())
    };
    if text.starts_with("//") {
        return text.find('\n').unwrap_or(text.len());
    }
    if text.starts_with("/*") {
        return end_of("*/", 2);
    }
    if text.starts_with("r#\"") {
        return end_of("\"#", 3);
    }
    if text.starts_with('"') {
        return quoted(text, '"');
    }
    let mut chars = text.chars();
    match (chars.next(), chars.next(), chars.next()) {
        (Some('\''), Some('\\'), _) => quoted(text, '\''),
        (Some('\''), Some(c), Some('\'')) => 2 + c.len_utf8(),
        _ => 0,
    }
}

fn quoted(text: &str, quote: char) -> usize {
    let mut escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            c if c == quote => return at + 1,
            _ => {}
        }
    }
    text.len()
}

#[test]
fn code_after_a_test_module_is_checked() {
    let text =
        "#[cfg(test)]\nmod a;\nfn b() {}\n#[cfg(test)]\npub mod c {\n    fn d() { \"\n}\" }\n}\nfn e() {}\n";
    assert_eq!(without_test_modules(text), "fn b() {}\nfn e() {}\n");
}
