//! The topics and groups that a mirror's patterns select, and the topics that only one cluster contains.

use super::compare::Differences;
use super::supervisor::SyncFindings;
use super::topics::SourceTopics;
use super::{Mirror, MirrorResult, Patterns};
use common::mirror::DifferenceEffect::{ExposesRecords, LosesRecords, Warning};
use common::mirror::*;
use common::problems::abridged;
use common::types::whole_match;
use config::has_internal_name;
use metadata::change::MirrorDefinition;
use std::time::Duration;
use tokio::time::timeout;

/// `set` must stay usable while the source hangs.
pub(super) const PLAN_TIMEOUT: Duration = Duration::from_secs(5);

impl Mirror {
    /// Returns the source's topics that this mirror is copying, and the differences for all others.
    pub(super) fn pair_topics(
        &self,
        definition: &MirrorDefinition,
        mut all: SourceTopics,
        chosen: &NameMatcher,
    ) -> MirrorResult<(SourceTopics, Differences)> {
        let (image, names, mut found) = (self.image(), definition.options.topics.matcher()?, vec![]);
        let mut shared = SourceTopics::new();
        let difference = |effect, name: &str, detail: &str| {
            MirrorDifference::new(effect, DifferenceKind::Topic, name, detail)
        };
        for (topic, link) in image.topics.mirrored_by(&self.name) {
            let (effect, detail) = match all.remove(&topic.name) {
                _ if !topic.is_read_only() || !chosen.matches(&topic.name) => continue,
                None => (
                    ExposesRecords,
                    "the source no longer contains it, or hides it; delete it at the target, or fail over",
                ),
                Some(original) if link.is_replaced_by(original.id) => (
                    LosesRecords,
                    "the source topic was deleted and created again; delete it at the target to copy the new one",
                ),
                Some(original) => {
                    shared.insert(topic.name.clone(), original);
                    continue;
                }
            };
            found.push(difference(effect, &topic.name, detail));
        }
        let mut unselected = vec![];
        for (name, topic) in all.iter().filter(|(name, it)| !it.is_internal && !has_internal_name(name)) {
            if definition.promoted_topics.contains(name) {
                found.push(difference(
                    Warning,
                    name,
                    "it was promoted and then deleted at the target; drave mirror rejoin copies it again",
                ));
            } else if !self.is_selected(&names, name, topic) {
                unselected.extend(image.topics.by_name(name).is_none().then(|| name.clone()));
            } else if image.topics.by_name(name).is_some() {
                found.push(difference(
                    LosesRecords,
                    name,
                    "another topic with that name exists at the target; delete or exclude it",
                ));
            } else {
                found.push(
                    difference(LosesRecords, name, "it exists only at the source")
                        .lag_if(!definition.has_ended),
                );
            }
        }
        let omitted = all.iter().filter(|(name, it)| !it.is_internal && has_internal_name(name));
        let omitted = Vec::from_iter(omitted.map(|(name, _)| name.clone()));
        if !omitted.is_empty() {
            let detail =
                "mirrors omit names that begin with __; use drave topic copy if you need the records";
            found.push(difference(Warning, &abridged(&omitted), detail));
        }
        if !unselected.is_empty() {
            found.push(difference(Warning, &abridged(&unselected), "the mirror's patterns do not select it"));
        }
        Ok((shared, found))
    }

    /// Describes the effect of replacing the mirror's options by `new`.
    pub(super) async fn plan_set(&self, new: &MirrorOptions, report: &mut MirrorReport) -> MirrorResult<()> {
        let (old, mut findings) = (self.definition()?.options.clone(), SyncFindings::default());
        self.check_options(new)?;
        note_dropped("topic", &old.topics, &new.topics, &mut findings);
        note_dropped("group", &old.groups, &new.groups, &mut findings);
        if old.copies_acls != new.copies_acls {
            let text = if new.copies_acls {
                "they start following"
            } else {
                "they stop following, and the copies stay"
            };
            findings.note(text.into(), "ACLs");
        }
        if (&old.topics, &old.groups) != (&new.topics, &new.groups) {
            let listed = timeout(PLAN_TIMEOUT, self.note_selection(&old, new, &mut findings)).await;
            if !matches!(listed, Ok(Ok(()))) {
                findings.note(
                    "the source is not responding, so the affected topics and groups are unknown".into(),
                    "warning",
                );
            }
        }
        report.notes = findings.notes();
        Ok(())
    }

    async fn note_selection(
        &self,
        old: &MirrorOptions,
        new: &MirrorOptions,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let (mut source, image) = (self.connect(None).await?, self.image());
        let (topics, before, after) =
            (source.source_topics(None).await?, old.topics.matcher()?, new.topics.matcher()?);
        for (name, topic) in &topics {
            let is_copied = image.topics.by_name(name).is_some_and(|it| it.is_read_only());
            let text = match [&before, &after].map(|names| self.is_selected(names, name, topic)) {
                [false, true] if !is_copied => "these topics start following",
                [true, false] if is_copied => {
                    "these topics are no longer selected, but follow until you delete them at the target"
                }
                [true, false] => "these topics are no longer selected",
                _ => continue,
            };
            findings.note(text.into(), name);
        }
        let groups = Vec::from_iter(source.groups().await?.into_iter().map(|it| it.group));
        let (before, after) = (old.groups.matcher()?, new.groups.matcher()?);
        for group in groups.iter().filter(|group| before.matches(group) != after.matches(group)) {
            let verb = if after.matches(group) { "start" } else { "stop" };
            findings.note(format!("these groups {verb} following"), group);
        }
        note_unmatched("topic", &new.topics, &Vec::from_iter(topics.into_keys()), findings);
        note_unmatched("group", &new.groups, &groups, findings);
        Ok(())
    }
}

fn note_dropped(kind: &str, old: &NamePatterns, new: &NamePatterns, findings: &mut SyncFindings) {
    for (option, old, new) in [("--", &old.include, &new.include), ("--exclude-", &old.exclude, &new.exclude)]
    {
        for pattern in old.iter().filter(|pattern| !pattern.is_empty() && !new.contains(pattern)) {
            findings.note(
                format!("this {option}{kind} pattern is dropped, because the option replaces the list; --add keeps it"),
                pattern,
            );
        }
    }
}

/// Reports each pattern that matches none of the source's `names`. An empty pattern only clears a list.
pub(super) fn note_unmatched(
    kind: &str,
    patterns: &NamePatterns,
    names: &[String],
    findings: &mut SyncFindings,
) {
    for (verb, list) in [("selects", &patterns.include), ("excludes", &patterns.exclude)] {
        for pattern in list.iter().filter(|pattern| !pattern.is_empty()) {
            if whole_match(pattern).is_ok_and(|it| !names.iter().any(|name| it.is_match(name))) {
                let text = format!(
                    "this pattern {verb} no {kind} that the mirror's user may describe{}",
                    hint(pattern)
                );
                findings.note(text, pattern);
            }
        }
    }
}

fn hint(pattern: &str) -> &'static str {
    if pattern.contains(',') && !pattern.contains('{') {
        "; repeat the option instead of separating names with commas"
    } else if pattern.ends_with('*') && !pattern.ends_with(".*") {
        "; it is a regular expression, in which .* matches any text"
    } else {
        ""
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn excluding(patterns: &[&str]) -> NamePatterns {
        NamePatterns { include: vec![], exclude: patterns.iter().map(|it| it.to_string()).collect() }
    }

    #[test]
    fn a_list_and_a_glob_are_reported_with_their_corrections() {
        let (mut findings, names) = (SyncFindings::default(), ["cards", "pii-eu"].map(String::from));
        note_unmatched(
            "topic",
            &excluding(&["cards,salaries", "pii-*", "pii-.*", ""]),
            &names,
            &mut findings,
        );
        let [glob, list] = &findings.notes()[..] else { panic!("{:?}", findings.notes()) };
        assert!(glob.starts_with("pii-*: this pattern excludes no topic") && glob.contains(".* matches"));
        assert!(list.starts_with("cards,salaries: ") && list.contains("commas"));
    }

    #[test]
    fn a_replaced_list_names_the_patterns_that_it_drops() {
        let mut findings = SyncFindings::default();
        note_dropped("topic", &excluding(&["cards", "logs"]), &excluding(&["logs", "tmp"]), &mut findings);
        assert_eq!(
            findings.notes(),
            [
                "cards: this --exclude-topic pattern is dropped, because the option replaces the list; --add keeps it"
            ]
        );
    }
}
