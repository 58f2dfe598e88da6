//! The figures of the README and the manual, all written from the results in `benches/results`.

use super::compare::Rounds;
use super::failover::Trace;
use super::table::{Table, number};
use super::{Files, PAGE, PLOTS, goals, kafka_leads, plots, text};
use crate::record::Record;
use crate::work::{BEDS, DRAVE, KAFKA};
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};

pub const RESULTS: &str = "benches/results/benchmark.json";
const FAILOVER_RESULTS: &str = "benches/results/failover.json";
const INTERFACE_RESULTS: &str = "benches/results/interfaces.json";
const REFERENCE: &str = "docs/reference";

/// The README's figures: description, workload, column and unit.
const HEADLINES: [(&str, &str, &str, &str); 4] = [
    ("CPU time per GB produced, in 16 KiB batches", "produce-16k", "CPU s/GB", "s"),
    ("the same in zstd batches of librdkafka, over SASL_SSL", "sasl-ssl-kcat-zstd", "broker CPU s/GB", "s"),
    ("memory with 10,000 partitions", "partitions-10000", "MiB", "MiB"),
    ("time from startup to the first acknowledged record", "start-empty", "first ack ms", "ms"),
];

/// Rewrites the pages of the repository at `root`.
pub fn publish(root: &Path) -> Result<()> {
    let files = files(root)?;
    files.write()?;
    for plot in obsolete_plots(root, &files)? {
        std::fs::remove_file(plot)?;
    }
    eprintln!("written: the figures of README.md, {REFERENCE} and benches/goals.md");
    Ok(())
}

fn files(root: &Path) -> Result<Files> {
    let record = Record::read(&root.join(RESULTS))?;
    let trace = Trace::read(&root.join(FAILOVER_RESULTS))?;
    ensure!(!record.quick, "{RESULTS} is from a quick run: repeat it with --published");
    ensure!(
        record.machine.versions.get(DRAVE) == Some(&trace.version),
        "{RESULTS} and {FAILOVER_RESULTS} are from different builds: measure both with one binary"
    );
    let reference = root.join(REFERENCE);
    let images = plots::all(&record, BEDS, None)?;
    let failover = plots::of_failover(&trace)?;
    let leads = kafka_leads::list(&record, BEDS, PAGE) + &trace.kafka_leads("failover-times.md");

    let mut files = Files::default();
    files.add_page(root.join("README.md"), &headlines(&record)?)?;
    files.add_page(reference.join(PAGE), &text::all(&record, BEDS, &images))?;
    files.add_page(reference.join("performance.md"), &leads)?;
    let failover_times = format!("{}\n{}", trace.table(), text::shown(&failover));
    files.add_page(reference.join("failover-times.md"), &failover_times)?;
    let interfaces = Record::read(&root.join(INTERFACE_RESULTS))?;
    ensure!(!interfaces.quick, "{INTERFACE_RESULTS} is from a quick run: repeat it without --quick");
    let table = format!("{}\n{}", text::about(&interfaces), goals::with_targets(&interfaces, BEDS));
    files.add_page(reference.join("command-performance.md"), &table)?;
    files.add_page(root.join("benches/goals.md"), &goals::outcomes(&record, BEDS).to_string())?;
    files.add_plots(&reference, images.into_iter().chain([failover]));
    Ok(files)
}

fn headlines(record: &Record) -> Result<String> {
    let machine = &record.machine;
    let name = |system: &str| {
        let version = machine.versions.get(system).with_context(|| format!("{system} was not measured"))?;
        Ok::<_, anyhow::Error>(format!("{system} {}", text::bare(version)))
    };
    let hardware = format!("one node, {} cores, {}", machine.cores, machine.cpu);
    let mut table = Table::new([hardware, name(DRAVE)?, name(KAFKA)?]);
    for (description, work, column, unit) in HEADLINES {
        let cell = |system: &str| {
            let figure = Rounds::of(record, work).figure(system, column);
            let figure = figure.with_context(|| format!("{work} has no result for {system}"))?;
            Ok::<_, anyhow::Error>(format!("{} {unit}", number(figure.median)))
        };
        table.push([description.to_owned(), cell(DRAVE)?, cell(KAFKA)?]);
    }
    Ok(table.to_string())
}

/// Plots of workloads that are no longer published.
fn obsolete_plots(root: &Path, files: &Files) -> Result<Vec<PathBuf>> {
    let mut obsolete = vec![];
    for entry in std::fs::read_dir(root.join(REFERENCE).join(PLOTS))? {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == "svg") && !files.contents.contains_key(&path) {
            obsolete.push(path);
        }
    }
    Ok(obsolete)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::work::{TUNED_KAFKA, published};

    fn root() -> &'static Path {
        Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
    }

    #[test]
    fn the_pages_show_the_published_results() {
        let files = files(root()).unwrap();
        for (path, text) in &files.contents {
            let is_current = std::fs::read_to_string(path).is_ok_and(|stored| stored == *text);
            assert!(is_current, "{} is stale: run `drave-bench publish`", path.display());
        }
        assert_eq!(obsolete_plots(root(), &files).unwrap(), [] as [PathBuf; 0]);
    }

    #[test]
    fn the_results_contain_every_published_round() {
        let record = Record::read(&root().join(RESULTS)).unwrap();
        for (bed, work) in BEDS.iter().flat_map(|bed| bed.works.iter().map(move |work| (bed, work))) {
            for (system, takes_part) in
                [(DRAVE, true), (KAFKA, bed.kafka), (TUNED_KAFKA, !bed.tuning.is_empty())]
            {
                let expected = published::rounds(work.id).filter(|_| takes_part).unwrap_or(0);
                let count = Rounds::of(&record, work.id).by(system).count();
                assert_eq!(count, expected, "{}: rounds of {system}", work.id);
            }
        }
    }
}
