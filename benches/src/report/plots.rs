//! The plots for which a record has data.

use super::axis::Axis;
use super::compare::{Rounds, Spread};
use super::failover::Trace;
use super::plot::{Line, Plot};
use crate::record::{Record, Round};
use crate::work::{Bed, Work};
use anyhow::Result;

pub struct Image {
    pub file: String,
    pub title: String,
    pub svg: String,
    /// Identifier of the work, if the plot shows a single one.
    pub work: Option<&'static str>,
}

/// Works that differ in batch size, by the prefix of their identifiers.
const BY_SIZE: &[(&str, &str)] =
    &[("produce-", "Throughput by batch size"), ("replicated-", "Throughput by batch size, 3 replicas")];

/// Works whose latency plot shows only a part of what their title describes.
const LATENCY_SUBJECTS: &[(&str, &str)] = &[
    ("saturated-disk", "a small producer, while heavy producers saturate the volumes"),
    ("sqs-delivery", "from sending a job to its delivery, 1,000 long polls"),
];

pub fn all(record: &Record, beds: &[Bed], trace: Option<&Trace>) -> Result<Vec<Image>> {
    let works: Vec<&Work> = beds.iter().flat_map(|bed| bed.works).collect();
    let mut images = vec![];
    for work in &works {
        images.extend(image("latency", Some(work), latency(work, record))?);
        images.extend(image("memory", Some(work), memory(work, record))?);
    }
    for (start, title) in BY_SIZE {
        let works = works.iter().filter(|work| work.id.starts_with(start) && work.columns.contains(&"MB/s"));
        images.extend(image(&format!("{start}throughput"), None, throughput(title, works, record))?);
    }
    images.extend(trace.map(of_failover).transpose()?);
    Ok(images)
}

pub fn of_failover(trace: &Trace) -> Result<Image> {
    let plot = trace.plot();
    Ok(Image { file: "failover.svg".into(), title: plot.title.clone(), svg: plot.svg()?, work: None })
}

fn image(kind: &str, work: Option<&Work>, plot: Option<Plot>) -> Result<Option<Image>> {
    let Some(plot) = plot else { return Ok(None) };
    let work = work.map(|work| work.id);
    let file = work.map_or(format!("{kind}.svg"), |work| format!("{kind}-{work}.svg"));
    Ok(Some(Image { file, title: plot.title.clone(), svg: plot.svg()?, work }))
}

fn latency(work: &Work, record: &Record) -> Option<Plot> {
    let rounds = Some(Rounds::of(record, work.id)).filter(Rounds::has_equal_loads)?;
    let line = |system: &str| Line { name: system.into(), points: middle_latencies(&rounds, system) };
    let lines = with_points(rounds.systems().into_iter().map(line))?;
    let subject = LATENCY_SUBJECTS.iter().find(|(id, _)| *id == work.id).map_or(work.title, |it| it.1);
    Some(Plot {
        title: format!("Latency: {subject}"),
        x: Axis::nines("percentile of requests", &places(&lines, |at| at.0)),
        y: Axis::durations("latency (logarithmic)", &places(&lines, |at| at.1)),
        lines,
        marked: true,
        event: None,
    })
}

/// Median over the rounds for each percentile. A latency of zero has no place on a logarithmic axis.
fn middle_latencies(rounds: &Rounds<'_>, system: &str) -> Vec<(f64, f64)> {
    let drawn = rounds.by(system).next().map(|round| round.latency.as_slice()).unwrap_or_default();
    let at = |percentile: f64| {
        let of = |round: &Round| round.latency.iter().find(|at| at.0 == percentile).map(|at| at.1);
        Some((percentile, Spread::of(rounds.by(system).filter_map(of))?.median))
    };
    drawn.iter().filter_map(|(percentile, _)| at(*percentile)).filter(|at| at.1 > 0.0).collect()
}

/// Memory over time in the last round that recorded it. Rounds differ in length.
fn memory(work: &Work, record: &Record) -> Option<Plot> {
    let rounds = Rounds::of(record, work.id);
    let line = |system: &str| {
        let watched = rounds.by(system).filter(|round| !round.memory.is_empty());
        let points = watched.last().map(|round| round.memory.clone()).unwrap_or_default();
        Line { name: system.into(), points }
    };
    let lines = with_points(rounds.systems().into_iter().map(line))?;
    Some(Plot {
        title: format!("Memory: {}", work.title),
        x: Axis::times("time, s", &places(&lines, |at| at.0)),
        y: Axis::amounts("resident memory of all nodes, MiB", &places(&lines, |at| at.1)),
        lines,
        marked: false,
        event: None,
    })
}

fn throughput<'a>(title: &str, works: impl Iterator<Item = &'a &'a Work>, record: &Record) -> Option<Plot> {
    let rounds: Vec<Rounds<'_>> = works.map(|work| Rounds::of(record, work.id)).collect();
    let mut names: Vec<&str> = vec![];
    rounds.iter().flat_map(Rounds::systems).for_each(|name| {
        if !names.contains(&name) {
            names.push(name);
        }
    });
    let line = |system: &&str| {
        let mut points: Vec<_> = rounds.iter().filter_map(|rounds| at_size(rounds, system)).collect();
        points.sort_by(|a, b| a.0.total_cmp(&b.0));
        Line { name: (*system).into(), points }
    };
    let lines = with_points(names.iter().map(line))?;
    let mut sizes = places(&lines, |at| at.0);
    sizes.sort_by(f64::total_cmp);
    sizes.dedup();
    (sizes.len() > 1).then(|| Plot {
        title: title.into(),
        x: Axis::sizes("batch size", &sizes),
        y: Axis::amounts("throughput, MB/s", &places(&lines, |at| at.1)),
        lines,
        marked: true,
        event: None,
    })
}

/// Batch size in bytes and MB/s. A request has one batch.
fn at_size(rounds: &Rounds<'_>, system: &str) -> Option<(f64, f64)> {
    let megabytes = rounds.figure(system, "MB/s")?.median;
    let size = |round: &Round| Some(1e6 * round.figures.get("MB/s")? / round.figures.get("requests/s")?);
    let size = Spread::of(rounds.by(system).filter_map(size))?.median;
    Some((size.round(), megabytes))
}

/// `None` if no line has any point.
fn with_points(lines: impl Iterator<Item = Line>) -> Option<Vec<Line>> {
    let lines: Vec<Line> = lines.filter(|line| !line.points.is_empty()).collect();
    (!lines.is_empty()).then_some(lines)
}

pub fn places(lines: &[Line], coordinate: fn(&(f64, f64)) -> f64) -> Vec<f64> {
    lines.iter().flat_map(|line| line.points.iter().map(coordinate)).collect()
}
