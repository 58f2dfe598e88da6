//! The output of `drave mirror`.

use crate::terminal::output::{Table, bytes, visible};
use common::mirror::*;

const NO_LEADER: &str = "its leader at the target is not responding";

pub fn each(topic: &MirroredTopic) -> impl Iterator<Item = (&MirroredTopic, i32, Option<&MirrorPosition>)> {
    (0..topic.partition_count).map(move |index| (topic, index, topic.positions.get(&index)))
}

fn is_stopped(position: Option<&MirrorPosition>) -> bool {
    position.is_none_or(|it| it.stopped_by.is_some())
}

/// `None` unless the end offset of the source is known.
fn current(position: Option<&MirrorPosition>) -> Option<&MirrorPosition> {
    position.filter(|it| !it.is_source_silent)
}

pub fn state(mirror: &MirrorSummary) -> &'static str {
    match (mirror.has_ended, mirror.is_paused) {
        (true, _) => "ended",
        (_, true) => "paused",
        _ => "following",
    }
}

pub fn mirrors(report: &MirrorReport) -> Table {
    let mut table = Table::new(&[
        "mirror",
        "source",
        "state",
        "topics",
        "promoted",
        "stopped_partitions",
        "lag",
        "behind_ms",
    ]);
    for mirror in &report.mirrors {
        let topics = report.topics.iter().filter(|topic| topic.link.mirror == mirror.name);
        let (promoted, copied): (Vec<_>, Vec<_>) = topics.partition(|topic| topic.link.state.is_writable());
        let positions = || copied.iter().copied().flat_map(each).map(|(.., position)| position);
        table.push([
            mirror.name.as_str().into(),
            mirror.bootstrap.as_str().into(),
            state(mirror).into(),
            (promoted.len() + copied.len()).into(),
            promoted.len().into(),
            positions().filter(|it| is_stopped(*it)).count().into(),
            positions().map(|it| current(it)?.lag()).sum::<Option<i64>>().into(),
            positions().filter_map(|it| it?.lag_ms).max().into(),
        ]);
    }
    table
}

pub fn selection(MirrorOptions { topics, groups, .. }: &MirrorOptions) -> String {
    let [topics, groups] = [topics, groups].map(|NamePatterns { include, exclude }| {
        let all = if include.is_empty() { "all".into() } else { include.join(" ") };
        if exclude.concat().is_empty() { all } else { format!("{all} except {}", exclude.join(" ")) }
    });
    format!("topics: {topics}; groups: {groups}")
}

pub fn heading(mirror: &MirrorSummary, topics: &[MirroredTopic]) -> [String; 2] {
    let mut copied = topics.iter().filter(|topic| topic.link.state == MirrorState::Following).flat_map(each);
    let state = match state(mirror) {
        "following" if copied.any(|(.., position)| is_stopped(position)) => "stopped",
        state => state,
    };
    let MirrorOptions { copies_acls, throttle, .. } = &mirror.options;
    let throttle = throttle.map_or("none".into(), |rate| format!("{}/s for each broker", bytes(rate)));
    let acls = if *copies_acls { "copied" } else { "not copied" };
    [
        format!("source: {}; state: {state}; throttle: {throttle}", mirror.bootstrap),
        format!("{}; ACLs: {acls}", selection(&mirror.options)),
    ]
    .map(|line| visible(&line))
}

pub fn partitions(report: &MirrorReport) -> Table {
    let mut table = Table::new(&[
        "topic",
        "partition",
        "state",
        "copied_end",
        "source_end",
        "lag",
        "behind_ms",
        "detail",
    ]);
    for (MirroredTopic { name, link, .. }, index, position) in report.topics.iter().flat_map(each) {
        let (stored, stopped_by) =
            (link.partition(index), position.map_or(Some(NO_LEADER.into()), |it| it.stopped_by.clone()));
        let state = match link.state {
            MirrorState::Following if stopped_by.is_some() => "stopped",
            MirrorState::Following
                if report.mirrors.iter().any(|it| it.name == link.mirror && it.is_paused) =>
            {
                "paused"
            }
            state => state.name(),
        };
        let details = Vec::from_iter(stopped_by.into_iter().chain(stored.losses()));
        table.push([
            name.as_str().into(),
            index.into(),
            state.into(),
            stored.promotion.map(|(end, _)| end.offset).or(position.map(|it| it.end)).into(),
            current(position).and_then(|it| it.source_end).into(),
            current(position).and_then(MirrorPosition::lag).into(),
            position.and_then(|it| it.lag_ms).into(),
            (!details.is_empty()).then(|| details.join("; ")).into(),
        ]);
    }
    table
}

pub fn plan(report: &MirrorReport) -> Table {
    let mut table = Table::new(&["topic", "partitions", "records_to_copy", "records_to_discard"]);
    for PlannedCopy { topic, partitions, to_copy, to_discard } in report.plan.iter().cloned() {
        table.push([topic.into(), partitions.into(), to_copy.into(), to_discard.into()]);
    }
    table
}

pub fn ends(report: &MirrorReport) -> Table {
    let mut table = Table::with_remark(&[
        "topic",
        "partition",
        "end",
        "last_seen_source_end",
        "known_missing",
        "behind_ms",
    ]);
    for (topic, index, position) in report.topics.iter().flat_map(each) {
        let [end, source_end, missing] =
            position.map_or([None; 3], |it| [Some(it.end), it.source_end, it.lag()]);
        table.push([
            topic.name.as_str().into(),
            index.into(),
            end.into(),
            source_end.into(),
            missing.into(),
            position.and_then(|it| it.lag_ms).into(),
        ]);
    }
    table
}
