//! A record as Markdown.

use super::compare::{Rounds, is_latency};
use super::plots::Image;
use super::table::{Table, number, spread};
use crate::record::Record;
use crate::work::{Bed, DRAVE, JIT_SHARE, KAFKA, TUNED_KAFKA, Work};
use std::fmt::Write;

/// The whole text: the machine, each piece of work, and the plots of several works.
pub fn all(record: &Record, beds: &[Bed], images: &[Image]) -> String {
    let mut text = about(record);
    for bed in beds {
        text += &of_bed(record, bed, images);
    }
    for image in images.iter().filter(|image| image.work.is_none()) {
        let _ = write!(text, "\n### {}\n\n{}", image.title, shown(image));
    }
    text
}

pub fn about(record: &Record) -> String {
    let machine = &record.machine;
    let gib = number(machine.memory_mib as f64 / 1024.0);
    let versions = machine.versions.iter().map(|(name, version)| format!("{name} {}", bare(version)));
    let versions: Vec<String> = versions.collect();
    let mut text = String::new();
    if record.quick {
        text += "**Quick run: a smoke test whose results are not representative.**\n\n";
    }
    let _ = writeln!(text, "- {}, {} cores, {gib} GiB, Linux {}", machine.cpu, machine.cores, machine.kernel);
    let _ = writeln!(text, "- {}", versions.join(", "));
    let _ = writeln!(text, "- {}", machine.day);
    let _ = match record.runs {
        0 | 1 => writeln!(text, "- One run of `drave-bench`"),
        runs => writeln!(text, "- Joined from {runs} runs of `drave-bench`"),
    };
    text
}

/// The version without the program's name.
pub fn bare(version: &str) -> &str {
    version.trim_start_matches("drave ")
}

fn of_bed(record: &Record, bed: &Bed, images: &[Image]) -> String {
    let mut text = String::new();
    for work in bed.works {
        let rounds = Rounds::of(record, work.id);
        if rounds.is_empty() {
            continue;
        }
        if text.is_empty() {
            let _ = write!(text, "\n### {}\n{}", bed.title, tuning(record, bed));
        }
        let _ = write!(text, "\n#### {}\n\n{}{}", work.title, figures(work, &rounds), failures(&rounds));
        let _ = writeln!(text, "\n{}", conditions(work, &rounds));
        for image in images.iter().filter(|image| image.work == Some(work.id)) {
            let _ = write!(text, "\n{}", shown(image));
        }
    }
    text
}

/// A paragraph on the settings of the tuned Kafka, or on its absence.
fn tuning(record: &Record, bed: &Bed) -> String {
    let took_part =
        |system| bed.works.iter().any(|work| Rounds::of(record, work.id).systems().contains(&system));
    let settings: Vec<String> = bed.tuning.iter().map(|(key, value)| format!("`{key}={value}`")).collect();
    let settings = settings.join(", ");
    if took_part(TUNED_KAFKA) {
        format!("\n{TUNED_KAFKA} has {settings}.\n")
    } else if took_part(KAFKA) && !settings.is_empty() {
        format!("\nKafka's defaults limit it here. This run did not include a Kafka with {settings}.\n")
    } else {
        String::new()
    }
}

/// The number of rounds, how warm Kafka was, and whether the loads differed.
fn conditions(work: &Work, rounds: &Rounds<'_>) -> String {
    let count = rounds.systems().iter().map(|system| rounds.by(system).count()).max().unwrap_or(0);
    let mut text = if count == 1 { "One round.".into() } else { format!("{count} rounds.") };
    let share = |system| rounds.figure(system, JIT_SHARE).map(|share| spread(Some(share)));
    let _ = match (share(KAFKA), share(TUNED_KAFKA)) {
        (Some(share), Some(tuned)) => {
            write!(text, " JIT compilation: {share} % of Kafka's CPU time, and {tuned} % when tuned.")
        }
        (Some(share), None) | (None, Some(share)) => {
            write!(text, " JIT compilation: {share} % of Kafka's CPU time.")
        }
        (None, None) => Ok(()),
    };
    if work.columns.iter().copied().any(is_latency) && !rounds.has_equal_loads() {
        text += " Latencies at different rates are not compared.";
    }
    text
}

pub fn shown(image: &Image) -> String {
    format!("![{}]({}/{})\n", image.title, super::PLOTS, image.file)
}

/// A line for each system, and one for Drave's ratio to each other system.
fn figures(work: &Work, rounds: &Rounds<'_>) -> Table {
    let mut table = Table::new([""].iter().chain(work.columns));
    let systems = rounds.systems();
    let mut line = |name: String, cell: &dyn Fn(&str) -> String| {
        table.push([name].into_iter().chain(work.columns.iter().map(|column| cell(column))));
    };
    for system in &systems {
        let absent = || if rounds.failed(system).is_some() { "failed".into() } else { spread(None) };
        let cell =
            |column: &str| rounds.figure(system, column).map_or_else(absent, |figure| spread(Some(figure)));
        line((*system).into(), &cell);
    }
    if systems.contains(&DRAVE) {
        for other in systems.iter().filter(|system| **system != DRAVE) {
            let is_comparable = |column: &str| !is_latency(column) || rounds.load_of(other).is_eq();
            let ratio = |column: &str| rounds.ratio(column, DRAVE, other).filter(|_| is_comparable(column));
            line(format!("{DRAVE} ÷ {other}"), &|column| spread(ratio(column)));
        }
    }
    table
}

/// A line for each system with failed rounds.
fn failures(rounds: &Rounds<'_>) -> String {
    let line = |system: &str| {
        let (failed, all, why) = rounds.failed(system)?;
        let why = why.lines().next().unwrap_or_default();
        Some(format!("\n**{system} failed in {failed} of {all} rounds**: {why}\n"))
    };
    rounds.systems().into_iter().filter_map(line).collect()
}
