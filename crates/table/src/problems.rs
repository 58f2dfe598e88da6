//! The problems of tables, for `drave status`.

use crate::broker::TableServices;
use crate::error::TableError;
use crate::jobs::{JobKey, TableJob};
use common::problems::{Problem, abridged};
use config::{NO_TABLE, TABLE_VALUE, TopicSetting};
use metadata::MetadataImage;
use metadata::image::ConfigResource;
use std::time::Duration;
use transport::wire::tables::GapCause;

/// A healthy table follows retention within seconds.
const MAX_RETENTION_DELAY: Duration = Duration::from_secs(60);

pub fn problems(tables: &TableServices) -> Vec<Problem> {
    let (image, mut found) = (tables.broker.metadata.image(), vec![]);
    for (key, job) in tables.jobs.all() {
        let status = job.status.lock().clone();
        let name = &job.topic_name;
        let mut own = vec![];
        match status.lasting_failure() {
            Some(error) if matches!(key, JobKey::Delete(_)) => own.push(Problem::new(
                format!("the dropped table of topic {name} cannot be deleted: {error}"),
                "its records remain in the object store",
                error.remedy(name),
            )),
            Some(error) if job.is_on(&image) => own.push(stopped(name, error)),
            _ => {}
        }
        own.extend(status.cleaning_failure.map(|error| {
            let summary = format!("the table of topic {name} cannot delete its old files: {error}");
            Problem::new(summary, "they take space in the object store", error.remedy(name)).warning()
        }));
        own.extend(gaps(tables, &image, &job).filter(|_| job.is_on(&image)));
        found.extend(own.into_iter().map(|problem| problem.topic(name)));
    }
    for topic in image.table_topics() {
        let replicas = tables.broker.replicas.of_topic(topic.id);
        let delays = replicas
            .iter()
            .flat_map(|all| all.iter())
            .filter_map(|replica| replica.table().retention_delay());
        if let Some(delay) = delays.max().filter(|delay| *delay >= MAX_RETENTION_DELAY) {
            found.push(holds_retention(&topic.name, delay));
        }
    }
    found
}

fn turn_off(topic: &str) -> String {
    format!("to release the log, run `drave topic set {topic} {TABLE_VALUE}={NO_TABLE}`")
}

fn stopped(topic: &str, error: &TableError) -> Problem {
    let problem = Problem::new(
        format!("the table of topic {topic} has stopped: {error}"),
        "queries for new records fail, and retention and compaction wait for the table until a disk is nearly full",
        format!("{}; {}", error.remedy(topic), turn_off(topic)),
    );
    // The lease has a problem of its own, which is an error unless it ends by itself.
    if *error == TableError::AwaitsLease { problem.warning() } else { problem }
}

fn holds_retention(topic: &str, delay: Duration) -> Problem {
    let problem = Problem::new(
        format!("retention of topic {topic} has been waiting for its table for {} s", delay.as_secs()),
        "the log grows until a disk is nearly full, and the table then misses records",
        format!("see `drave table show {topic}`, and end any hanging transaction; {}", turn_off(topic)),
    );
    problem.topic(topic).warning()
}

/// A user who has deleted records does not expect them in the table, so those are only shown with it.
fn gaps(tables: &TableServices, image: &MetadataImage, job: &TableJob) -> Option<Problem> {
    let (name, setting) = (&job.topic_name, TopicSetting::DATA_LOSS_ACKNOWLEDGED_AT);
    let acknowledged = setting.of(image.configs.of(&ConfigResource::topic(name)).map(|own| &**own));
    let mut gaps = job.status.lock().gaps.clone();
    gaps.retain(|gap| gap.at > acknowledged && gap.cause != GapCause::Deleted);
    let latest = gaps.iter().map(|gap| gap.at).max()?.max(tables.broker.clock.now().wall.unix_ms());
    let described = Vec::from_iter(gaps.iter().map(|gap| gap.describe()));
    Some(Problem::new(
        format!("the table of topic {name} differs from its log: {}", abridged(&described)),
        "queries do not return exactly the topic's records",
        format!(
            "tell the table's readers, and produce missing records again; to acknowledge it: `drave topic set {name} \
             {}={latest}`",
            setting.name
        ),
    ))
}
