//! Report of a run: a page in Markdown, and SVG plots.

mod axis;
mod compare;
mod failover;
mod plot;
mod plots;
mod table;
mod text;

use crate::record::Record;
use crate::work::BEDS;
use anyhow::{Context, Result};
use failover::Trace;
use std::path::{Path, PathBuf};

const PAGE: &str = "benchmarks.md";
/// Directory of the plots, beside the page.
const PLOTS: &str = "performance";
const BEGIN: &str = "<!-- figures: written by `drave-bench report` -->\n";
const END: &str = "<!-- /figures -->\n";

#[derive(clap::Args, Debug)]
pub struct Options {
    /// File containing the raw results of a run.
    file: PathBuf,
    /// Directory for benchmarks.md and its plots. Default: a directory named after FILE.
    #[arg(long)]
    into: Option<PathBuf>,
    /// Output of `benches/failover.py --trace`. Default: failover.json beside FILE, if it exists.
    #[arg(long)]
    failover: Option<PathBuf>,
}

pub fn run(options: &Options) -> Result<()> {
    let record = Record::read(&options.file)?;
    let beside = options.file.with_file_name("failover.json");
    let trace = options.failover.clone().or_else(|| beside.exists().then_some(beside));
    let trace = trace.as_deref().map(Trace::read).transpose()?;
    let into = options.into.clone().unwrap_or_else(|| named_like(&options.file));
    write(&record, trace.as_ref(), &into)
}

/// Default output directory for `file`: its name without the extension.
fn named_like(file: &Path) -> PathBuf {
    file.with_extension(if file.extension().is_some() { "" } else { "report" })
}

/// Writes the report of a run that has just finished.
pub fn of(file: &Path) -> Result<()> {
    run(&Options { file: file.into(), into: None, failover: None })
}

fn write(record: &Record, trace: Option<&Trace>, into: &Path) -> Result<()> {
    let images = plots::all(record, BEDS, trace)?;
    let text = text::all(record, BEDS, &images);
    let plots = into.join(PLOTS);
    std::fs::create_dir_all(&plots).with_context(|| format!("{} cannot be made", plots.display()))?;
    for image in &images {
        std::fs::write(plots.join(&image.file), &image.svg)?;
    }
    let page = into.join(PAGE);
    let before = page.exists().then(|| std::fs::read_to_string(&page)).transpose()?;
    let after = replace_figures(before.as_deref(), &text)
        .with_context(|| format!("{} has no place for figures", page.display()))?;
    std::fs::write(&page, after).with_context(|| format!("{} cannot be written", page.display()))?;
    println!("{text}");
    eprintln!("written: {} and {} plots beside it", page.display(), images.len());
    Ok(())
}

/// Replaces the figures in the page by `text`, or creates a page with them.
fn replace_figures(page: Option<&str>, text: &str) -> Result<String> {
    let new = format!("# Benchmark tables\n\n{BEGIN}{END}");
    let (before, rest) = page.unwrap_or(&new).split_once(BEGIN).context("no mark where they begin")?;
    let (_, after) = rest.split_once(END).context("no mark where they end")?;
    Ok(format!("{before}{BEGIN}\n{text}\n{END}{after}"))
}

#[cfg(test)]
mod tests;
