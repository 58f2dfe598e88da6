//! The pages of the manual, and the links to them.

use crate::report;
use crate::source::{PACKAGES, Source, files, read_files, root};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;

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

/// A new cluster starts at the highest levels, so the readers of a guide need not know them.
#[test]
fn guides_do_not_mention_feature_levels() {
    const EXEMPT: [&str; 5] = [
        "CHANGELOG.md",
        "docs/architecture.md",
        "docs/contribute/",
        "docs/operate/upgrade.md",
        "docs/reference/",
    ];
    const TERMS: [&str; 3] = ["drave.version", "metadata.version", "feature level"];
    let mut wrong = vec![];
    for (path, text) in pages() {
        if EXEMPT.iter().any(|prefix| path.starts_with(prefix)) {
            continue;
        }
        let text = text.to_lowercase().replace('\n', " ");
        for term in TERMS.into_iter().filter(|&term| text.contains(term)) {
            wrong.push(format!("{path}: `{term}` belongs in the upgrade guide or the reference"));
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
            let is_in_url = text[..at].rsplit(char::is_whitespace).next().unwrap().contains("https://");
            if name.ends_with(".md") && !is_in_url && !root().join(name).exists() {
                wrong.push(format!("{}: {name} does not exist", path.display()));
            }
        }
    }
    report(wrong);
}

/// The README, the changelog and the pages in docs/, by path.
fn pages() -> BTreeMap<String, String> {
    let in_root = ["README.md", "CHANGELOG.md"].map(|name| Source::read(&root().join(name)));
    let pages = read_files(&["docs"], "md").into_iter().chain(in_root);
    pages.map(|page| (page.path, page.text)).collect()
}

/// The files and sections to which a page links.
fn links(path: &str, text: &str) -> Vec<(String, String)> {
    // Code spans can look like links.
    let text = String::from_iter(text.lines().flat_map(|line| line.split('`').step_by(2).chain(["\n"])));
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
