//! Generates the references of commands and of problem kinds from this build.

use crate::fixtures::http::get;
use crate::support::broker::{Broker, this_build};
use crate::support::port::Port;
use crate::support::process::run;
use clap::CommandFactory;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const BEGIN: &str = "<!-- written by `DRAVE_BLESS=1 cargo test --test nodes reference_pages` -->\n";
const END: &str = "<!-- /written -->\n";
/// The section of the help that most commands share. The page lists it once.
const SHARED_OPTIONS: &str = "Cluster and output";
/// A width at which no line of the help is wrapped.
const UNWRAPPED: &str = "1000";
/// The help indents a description by this much if it begins on a line of its own.
const DESCRIPTION_INDENT: usize = 10;

fn path(page: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference").join(page)
}

/// Compares the generated part of a page with `text`, after rewriting it if `DRAVE_BLESS` is set.
fn check(page: &str, text: &str) {
    let old = fs::read_to_string(path(page)).unwrap();
    let (before, rest) = old.split_once(BEGIN).expect("the page marks the beginning");
    let (_, after) = rest.split_once(END).expect("the page marks the end");
    let new = format!("{before}{BEGIN}\n{text}\n{END}{after}");
    if std::env::var_os("DRAVE_BLESS").is_some() {
        fs::write(path(page), new).unwrap();
    } else {
        assert!(old == new, "{page} is outdated; run this test with DRAVE_BLESS=1 to rewrite it");
    }
}

/// The output of `--help`.
#[derive(Default)]
struct Help {
    about: String,
    usage: Vec<String>,
    entries: Vec<Entry>,
    /// The text after the last option.
    notes: String,
}

/// A subcommand, an argument or an option.
struct Entry {
    section: String,
    name: String,
    description: String,
}

impl Help {
    fn of(words: &[&str]) -> Help {
        let text =
            run(Command::new(this_build()).args(words).arg("--help").env("COLUMNS", UNWRAPPED), b"").ok();
        let (about, rest) = text.split_once("Usage: ").expect("the help has a usage line");
        let (usage, rest) = rest.split_once("\n\n").expect("the help lists options");
        let usage = usage.lines().map(|line| line.trim().to_owned()).collect();
        let mut help = Help { about: about.trim().to_owned(), usage, ..Help::default() };
        let mut section = "";
        for line in rest.lines().filter(|line| !line.trim().is_empty()) {
            let indent = line.len() - line.trim_start().len();
            if !help.notes.is_empty()
                || (indent == 0 && (!line.ends_with(':') || line.starts_with("Example")))
            {
                help.notes += &format!("{line}\n");
            } else if indent == 0 {
                section = line.trim_end_matches(':');
            } else if indent >= DESCRIPTION_INDENT {
                let description =
                    &mut help.entries.last_mut().expect("an entry precedes its text").description;
                *description += if description.is_empty() { "" } else { "\n" };
                *description += line.trim();
            } else {
                let (name, description) = line.trim().split_once("  ").unwrap_or((line.trim(), ""));
                let (section, description) = (section.to_owned(), description.trim().to_owned());
                help.entries.push(Entry { section, name: name.to_owned(), description });
            }
        }
        help.entries.retain(|entry| !["help", "-h, --help"].contains(&entry.name.as_str()));
        help
    }

    /// The entries of the sections that `is_wanted` selects, or nothing if there are none.
    fn table(&self, is_wanted: impl Fn(&str) -> bool) -> String {
        let row = |entry: &Entry| {
            let cells = [format!("`{}`", entry.name), escape(&entry.description).replace('\n', "<br>")];
            format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
        };
        let rows: String = self.entries.iter().filter(|entry| is_wanted(&entry.section)).map(row).collect();
        if rows.is_empty() { rows } else { format!("\n| argument | description |\n|---|---|\n{rows}") }
    }
}

/// Keeps Markdown from interpreting the text outside backticks.
fn escape(text: &str) -> String {
    let part = |(index, part): (usize, &str)| match index % 2 {
        0 => part.replace('\\', "\\\\").replace('<', "\\<").replace('*', "\\*"),
        _ => part.to_owned(),
    };
    text.split('`').enumerate().map(part).collect::<Vec<_>>().join("`")
}

/// The sections of a command and of all its subcommands.
fn sections(command: &clap::Command, words: &[&str]) -> String {
    let help = Help::of(words);
    let mut text = format!(
        "\n{} {}\n\n{}\n\n```text\n{}\n```\n{}",
        "#".repeat(words.len().max(1) + 1),
        [&["drave"][..], words].concat().join(" "),
        escape(&help.about),
        help.usage.join("\n"),
        help.table(|section| !["Commands", SHARED_OPTIONS].contains(&section)),
    );
    if !help.notes.is_empty() {
        text += &format!("\n```text\n{}```\n", help.notes);
    }
    for command in command.get_subcommands().filter(|command| !command.is_hide_set()) {
        text += &sections(command, &[words, &[command.get_name()]].concat());
    }
    text
}

#[test]
fn the_commands_page_lists_every_command_and_option() {
    let shared = Help::of(&["topic"]).table(|section| section == SHARED_OPTIONS);
    let commands = sections(&cli::Program::command(), &[]);
    assert!(shared.contains("--bootstrap") && commands.contains("### drave topic create\n"));
    check("commands.md", &format!("## {SHARED_OPTIONS}\n{shared}{commands}"));
}

/// A node exports a gauge for every kind, even without a problem. The conditions are written in the page.
#[test]
fn the_problems_page_explains_every_kind() {
    let http = Port::reserve();
    let _broker = Broker::start(&[("drave.http.listeners", &format!("127.0.0.1:{}", http.number()))]);
    let (_, metrics) = get(http.number(), "/metrics").unwrap();
    let kinds: BTreeSet<&str> = metrics
        .lines()
        .filter_map(|line| line.strip_prefix("drave_problems{kind=\"")?.split('"').next())
        .collect();
    assert!(kinds.contains("disk"), "{metrics}");
    let page = fs::read_to_string(path("problems.md")).unwrap();
    let row = |kind: &&str| {
        let start = format!("| `{kind}` |");
        let written = page.lines().find(|line| line.starts_with(&start));
        written.map_or(format!("{start} |\n"), |line| format!("{line}\n"))
    };
    let rows: String = kinds.iter().map(row).collect();
    check("problems.md", &format!("| kind | condition |\n|---|---|\n{rows}"));
    assert!(!rows.contains("| |"), "describe the new kinds in problems.md:\n{rows}");
}
