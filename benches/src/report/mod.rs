//! Report of a run: a page in Markdown, and SVG plots.

mod axis;
mod compare;
mod failover;
mod goals;
mod kafka_leads;
pub mod manual;
mod plot;
mod plots;
mod table;
mod text;

use crate::record::Record;
use crate::work::{BEDS, Bed};
use anyhow::{Context, Result};
use failover::Trace;
use plots::Image;
use std::collections::BTreeMap;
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
    let text = with_goals(record, BEDS, &images);
    let (page, plots) = (into.join(PAGE), images.len());
    let mut files = Files::default();
    files.add_page(page.clone(), &text)?;
    files.add_plots(into, images);
    files.write()?;
    println!("{text}");
    eprintln!("written: {} and {plots} plots beside it", page.display());
    Ok(())
}

fn with_goals(record: &Record, beds: &[Bed], images: &[Image]) -> String {
    format!("{}\n### Goals\n\n{}", text::all(record, beds, images), goals::with_figures(record, beds))
}

/// Pages and plots that are ready to be written.
#[derive(Default)]
struct Files {
    contents: BTreeMap<PathBuf, String>,
}

impl Files {
    fn add_page(&mut self, page: PathBuf, figures: &str) -> Result<()> {
        let before = page.exists().then(|| std::fs::read_to_string(&page)).transpose()?;
        let after = replace_figures(before.as_deref(), figures)
            .with_context(|| format!("{} has no place for figures", page.display()))?;
        self.contents.insert(page, after);
        Ok(())
    }

    /// Adds the plots of the pages in `directory`.
    fn add_plots(&mut self, directory: &Path, images: impl IntoIterator<Item = Image>) {
        let plots = directory.join(PLOTS);
        self.contents.extend(images.into_iter().map(|image| (plots.join(image.file), image.svg)));
    }

    fn write(&self) -> Result<()> {
        for (path, text) in &self.contents {
            let directory = path.parent().map_or(Ok(()), std::fs::create_dir_all);
            let written = directory.and_then(|()| std::fs::write(path, text));
            written.with_context(|| format!("{} cannot be written", path.display()))?;
        }
        Ok(())
    }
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
