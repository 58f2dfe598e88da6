//! The problems of mirrors. Leaders report their partitions, and the supervising broker everything else.

use super::observe;
use super::supervisor::SyncFindings;
use crate::MirrorServices;
use common::mirror::{MirrorState, TopicMirror};
use common::problems::Problem;
use common::problems::abridged;
use common::types::counted;
use host::lowest_broker;
use metadata::MetadataImage;
use mirror_fetcher::GRACE_TIME;
use std::collections::BTreeMap;

const BEHIND: &str = "a failover would lose the newer records";
const LAG_NOTICE_MS: u64 = 300_000;
/// `drave mirror show` lists older losses too.
const LOSS_NOTICE_MS: i64 = 7 * 86_400_000;

pub fn problems(services: &MirrorServices) -> Vec<Problem> {
    let (image, mut found) = (services.broker.metadata.image(), partition_problems(services));
    if lowest_broker(&image) != Some(services.broker.id) {
        return found;
    }
    let now = services.broker.clock.now().wall.unix_ms();
    let is_switching = |name| services.find(name).is_some_and(|it| it.switchover.try_lock().is_err());
    for topic in image.topics.iter().filter(|topic| topic.is_read_only()) {
        let Some(link) = &topic.mirror else { continue };
        found.extend(stranded(&image, &topic.name, link).filter(|_| !is_switching(&link.mirror)));
        let recent =
            link.partitions.iter().find(|(_, it)| it.lost_at > 0 && now - it.lost_at < LOSS_NOTICE_MS);
        found.extend(recent.map(|(index, state)| {
            let summary =
                format!("mirror {}, {}-{index}: {}", link.mirror, topic.name, state.losses().join("; "));
            let remedy =
                "raise the retention at the source; for an exact copy, delete the topic at the target";
            Problem::new(summary, "the copy differs from the source", remedy).topic(&topic.name).warning()
        }));
    }
    for (name, definition) in &image.mirrors {
        let findings = services.find(name).map(|mirror| mirror.findings()).unwrap_or_default();
        found.extend(late_records(&image, name, &findings));
        found.extend(late_topics(&image, name, &findings));
        match (definition.has_ended, definition.is_paused) {
            (true, _) => {}
            (_, true) => found.push(
                Problem::new(
                    format!("mirror {name} is paused"),
                    BEHIND,
                    format!("`drave mirror resume {name}`"),
                )
                .key(name)
                .warning(),
            ),
            _ => found.extend(sync_problems(name, &findings)),
        }
    }
    found
}

fn partition_problems(services: &MirrorServices) -> Vec<Problem> {
    let mut affected = BTreeMap::<_, Vec<_>>::new();
    for it in observe(services)
        .into_iter()
        .filter(|it| it.position.stopped_by.is_some() || it.position.lag_ms > Some(LAG_NOTICE_MS))
    {
        affected.entry((it.mirror.clone(), it.position.stopped_by.clone())).or_default().push(it);
    }
    let problems = affected.into_iter().map(|((mirror, reason), all)| {
        let names = abridged(&Vec::from_iter(all.iter().map(|it| format!("{}-{}", it.topic, it.partition))));
        let records: i64 = all.iter().filter_map(|it| it.position.lag()).sum();
        let seconds = all.iter().filter_map(|it| it.position.lag_ms).max().unwrap_or(0) / 1000;
        let (lag, remedy) = (
            format!("{} and {seconds} s behind", counted(records, "record")),
            format!("see `drave mirror show {mirror}`"),
        );
        let mut problem = match reason {
            Some(why) => {
                Problem::new(format!("mirror {mirror} has stopped, {lag}, in {names}: {why}"), BEHIND, remedy)
            }
            None => Problem::new(format!("mirror {mirror} is {lag} in {names}"), BEHIND, remedy).warning(),
        };
        problem.topics.extend(all.into_iter().map(|it| it.topic));
        problem.topics.dedup();
        problem
    });
    problems.collect()
}

fn stranded(
    image: &MetadataImage,
    topic: &str,
    TopicMirror { mirror, state, .. }: &TopicMirror,
) -> Option<Problem> {
    let (why, remedy) = match state {
        _ if !image.mirrors.contains_key(mirror) => {
            ("its mirror was deleted", format!("`drave mirror failover {mirror}`"))
        }
        MirrorState::Following => return None,
        _ => (
            "a promotion, failback or rejoin was interrupted",
            format!("repeat the command, or undo it: `drave mirror resume {mirror}`"),
        ),
    };
    Some(
        Problem::new(format!("topic {topic} is read-only, but {why}"), "it receives no records", remedy)
            .topic(topic),
    )
}

fn sync_problems(mirror: &str, findings: &SyncFindings) -> Vec<Problem> {
    if findings.topics.is_empty() && findings.failing_since.is_none_or(|time| time.elapsed() < GRACE_TIME) {
        return vec![];
    }
    let problem = |text: String| {
        let remedy = format!("correct the cause, or change the mirror with `drave mirror set {mirror}`");
        Problem::new(
            format!("mirror {mirror}: {text}"),
            "topics, settings or offsets do not follow the source",
            remedy,
        )
        .key(mirror)
    };
    let listed =
        |kind: &str, names: &[String], why: &str| problem(format!("{kind} {}: {why}", abridged(names)));
    let topics = findings
        .topics
        .iter()
        .map(|(why, names)| names.iter().fold(listed("topic", names, why), |it, name| it.topic(name)));
    let groups = findings
        .groups
        .iter()
        .map(|(why, names)| names.iter().fold(listed("group", names, why), |it, name| it.group(name)));
    topics.chain(groups).chain(findings.failure.clone().map(problem)).collect()
}

pub(super) fn late_records(image: &MetadataImage, mirror: &str, findings: &SyncFindings) -> Vec<Problem> {
    let problems = findings.late_records.iter().filter_map(|(topic, records)| {
        let state = image.topics.by_name(topic)?.mirror.as_ref()?.state;
        let problem = Problem::new(
            format!(
                "topic {topic} is {}, but its source contains {record_count}",
                state.name(),
                record_count = counted(records, "later record")
            ),
            "consumers of this cluster do not receive them",
            late_remedy(image, mirror, state == MirrorState::Promoted),
        );
        Some(if state == MirrorState::Promoted { problem } else { problem.warning() }.topic(topic))
    });
    problems.collect()
}

pub(super) fn late_topics(image: &MetadataImage, mirror: &str, findings: &SyncFindings) -> Option<Problem> {
    let names = Some(&findings.late_topics).filter(|names| !names.is_empty())?;
    let is_promoted =
        image.topics.mirrored_by(mirror).iter().all(|(_, link)| link.state == MirrorState::Promoted);
    let summary =
        format!("mirror {mirror} has ended, but topic {} exists only at its source", abridged(names));
    let problem = Problem::new(
        summary,
        "consumers of this cluster do not receive its records",
        late_remedy(image, mirror, is_promoted),
    );
    let problem = names.iter().fold(problem.key(mirror), |problem, name| problem.topic(name));
    Some(if is_promoted { problem } else { problem.warning() })
}

fn late_remedy(image: &MetadataImage, mirror: &str, is_promoted: bool) -> String {
    let last_step = match image.mirrors.get(mirror) {
        _ if is_promoted => "",
        Some(it) if it.options.copies_acls => "run drave mirror create --failback --acls at the source, or ",
        _ => "run drave mirror create --failback at the source, or ",
    };
    format!(
        "to stay at the target, stop the source's producers and schedules, save the records that you need, then {last_step}run `drave mirror delete {mirror}` at the target; to follow the source again, as after a drill, run `drave mirror rejoin {mirror}`"
    )
}
