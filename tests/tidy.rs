//! Rules for the source code: sizes, layers, comments, names, and the map in docs/architecture.md; links between the
//! pages of the manual. Banned calls are in clippy.toml.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The packages beside the program.
const PACKAGES: &[&str] = &[
    "crates/cli",
    "crates/client",
    "crates/common",
    "crates/config",
    "crates/coordinator",
    "crates/metadata",
    "crates/net",
    "crates/peer",
    "crates/placement",
    "raft",
    "crates/replication",
    "crates/schedule",
    "crates/schema",
    "crates/share",
    "storage",
    "crates/tiered",
    "crates/transport",
];

/// Longest function, in lines that are neither blank nor comment.
const FUNCTION_LINES: usize = 70;
/// Widest comment. rustfmt limits only the code.
const COMMENT_COLUMNS: usize = 120;
/// Longest file, likewise, without its test modules.
const FILE_LINES: usize = 450;

/// Text that must not appear in product code or its comments.
const BANNED: &[&str] = &["TODO", "FIXME", "allow(dead_code", "allow(unused", "allow(clippy::disallowed"];

/// The attribute that enables clippy.toml for the product code of a crate, without white space.
const CLIPPY_BANS: &str = "#![cfg_attr(not(test),warn(clippy::disallowed_macros,clippy::disallowed_methods,clippy::disallowed_types))]";

/// Functions that would make text of users a part of the console's pages, or round their numbers.
const BANNED_IN_PAGES: &[&str] =
    &["innerHTML", "outerHTML", "insertAdjacentHTML", "setHTML", "document.write", "eval(", "JSON.parse"];
/// Bytes of all files that a browser loads for the console.
const PAGE_BYTES: usize = 150_000;

/// Tests that stand among the sources.
const TEST_PLACES: &[&str] = &["/tests/", "/tests.rs", "/scenarios/", "/testing/"];

/// Words that open a comment whose noun is missing: "What waits", "Those that follow".
const MISSING_NOUNS: &[&str] = &["What", "Who", "Whoever", "Whom", "Whose", "Those"];

/// Names that several public types share. No name may be added. `Output` has one definition for each build of
/// `seam::net`.
const AMBIGUOUS_TYPES: &[&str] = &["Output"];

struct Source {
    path: String,
    text: String,
}

struct ProductSource {
    path: String,
    /// The text without test modules.
    text: String,
    /// The same without comments and literals, line by line.
    code: Vec<String>,
}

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
    for source in product().iter().filter(|source| source.path.starts_with(folder)) {
        let lines = source.code.iter().filter(|line| line.split(is_separator).any(is_banned));
        found.extend(lines.map(|line| format!("{}: {}", source.path, line.trim())));
    }
    found
}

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
fn code_after_a_test_module_is_checked() {
    let text =
        "#[cfg(test)]\nmod a;\nfn b() {}\n#[cfg(test)]\npub mod c {\n    fn d() { \"\n}\" }\n}\nfn e() {}\n";
    assert_eq!(without_test_modules(text), "fn b() {}\nfn e() {}\n");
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
    assert!(texts.iter().map(String::len).sum::<usize>() < PAGE_BYTES);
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
fn the_readme_is_short() {
    assert!(pages()["README.md"].lines().count() <= 110);
}

#[test]
fn the_index_links_to_each_page() {
    const INDEX: &str = "docs/README.md";
    let pages = pages();
    let listed: BTreeSet<String> = links(INDEX, &pages[INDEX]).into_iter().map(|(to, _)| to).collect();
    let missing = pages.keys().filter(|path| *path != INDEX && !listed.contains(*path));
    report(missing.map(|path| format!("{INDEX} does not link to {path}")).collect());
}

#[test]
fn links_of_pages_lead_to_their_sections() {
    let pages = pages();
    let mut wrong = vec![];
    for (path, text) in &pages {
        for (to, section) in links(path, text) {
            let has_section =
                |text: &String| text.lines().any(|line| anchor(line).as_ref() == Some(&section));
            let is_there = match pages.get(&to) {
                Some(page) => section.is_empty() || has_section(page),
                None => root().join(&to).exists(),
            };
            if !is_there {
                wrong.push(format!("{path}: {to}#{section} does not exist"));
            }
        }
    }
    report(wrong);
}

/// Messages, comments and scripts name pages by their path from the root.
#[test]
fn named_pages_exist() {
    let folders = ["src", "benches", "tests", "docs", "packaging", ".cargo", ".ci", ".github"];
    let in_root = fs::read_dir(root()).unwrap().flatten().map(|entry| entry.path());
    let mut wrong = vec![];
    for path in in_root.chain(files(&[PACKAGES, &folders].concat())) {
        let Ok(text) = fs::read_to_string(&path) else { continue };
        for (at, _) in text.match_indices("docs/") {
            let name = text[at..].split(|c: char| !c.is_alphanumeric() && !"/-_.".contains(c)).next();
            let name = name.unwrap().trim_end_matches('.');
            if name.ends_with(".md") && !root().join(name).exists() {
                wrong.push(format!("{}: {name} does not exist", path.display()));
            }
        }
    }
    report(wrong);
}

/// The README and the pages in docs/, by path.
fn pages() -> BTreeMap<String, String> {
    let pages = read_files(&["docs"], "md").into_iter().chain([Source::read(&root().join("README.md"))]);
    pages.map(|page| (page.path, page.text)).collect()
}

/// The files and sections to which a page links.
fn links(path: &str, text: &str) -> Vec<(String, String)> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    let targets = targets.filter(|target| !target.contains("://"));
    let link = |target: &str| {
        let (file, section) = target.split_once('#').unwrap_or((target, ""));
        (if file.is_empty() { path.to_owned() } else { resolve(path, file) }, section.to_owned())
    };
    targets.map(link).collect()
}

/// The path from the root of a link that is relative to `page`.
fn resolve(page: &str, link: &str) -> String {
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        if part != ".." || parts.pop().is_none() {
            parts.push(part);
        }
    }
    parts.join("/")
}

/// The name that a heading has in links.
fn anchor(line: &str) -> Option<String> {
    let heading = line.strip_prefix('#')?.trim_start_matches('#').trim().to_lowercase();
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    Some(kept.map(|c| if c == ' ' { '-' } else { c }).collect())
}

fn report(wrong: Vec<String>) {
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn product() -> &'static [ProductSource] {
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

fn sources(folders: &[&str]) -> Vec<Source> {
    read_files(folders, "rs")
}

fn read_files(folders: &[&str], extension: &str) -> Vec<Source> {
    let paths =
        files(folders).into_iter().filter(|path| path.extension().is_some_and(|end| end == extension));
    paths.map(|path| Source::read(&path)).collect()
}

fn files(folders: &[&str]) -> Vec<PathBuf> {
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
    fn read(path: &Path) -> Source {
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

fn live(lines: &[String]) -> usize {
    lines.iter().filter(|line| !line.trim().is_empty()).count()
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
