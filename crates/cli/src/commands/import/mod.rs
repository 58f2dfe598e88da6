//! `drave import`: copies the records of a stopped node. A repeated import continues where the first one stopped.
//!
//! ```text
//!   directory ──► compare with the cluster ──► plan ──► create topics ──► copy ──► the records that were left out
//! ```

mod compare;
mod copy;
mod directory;
mod not_copied;
mod partition_files;
mod settings;

use crate::operations::log_dir;
use crate::operations::target::ClusterArgs;
use crate::operations::topic_limits::{TopicLimits, set_command};
use crate::operations::topics::{add_partitions, creatable, extended, pages};
use crate::terminal::error::CommandError;
use crate::terminal::interruption::Interruption;
use crate::terminal::output::{Table, bytes, tell};
use crate::terminal::progress::Progress;
use crate::terminal::screen::confirm;
use clap::Args;
use client::topics::{create_each, planned_settings};
use client::{ClientError, ClusterClient, ClusterTopic, NamedPartition, OffsetAt};
use common::types::counted;
use compare::{ComparedPartition, Comparison, MissingRecords, compare};
use copy::{DirectoryCopy, PartitionCopy};
use futures_util::future::{join, try_join};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use not_copied::NotCopied;
use partition_files::PartitionFiles;
use settings::SettingsByTopic;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use storage::batch::ProducerFields;

const OTHER_RECORDS: &str =
    "the target partition contains different records: delete the topic, or import into another cluster";
const DELETED_RECORDS: &str = "the target partition's oldest records have been deleted, possibly \
     including these; to copy them, import into another cluster";

#[derive(Clone, Debug, Args)]
pub struct ImportArgs {
    /// A stopped node's log directory, such as /var/lib/kafka/data. The directory is not modified
    dir: PathBuf,
    /// Imports only this topic; may be repeated
    #[arg(short, long = "topic", value_name = "topic")]
    topics: Vec<String>,
    /// Skips the confirmation prompt
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// The partitions of the directory.
type StoredPartitions = BTreeMap<NamedPartition, PartitionFiles>;

impl ImportArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let _lock = log_dir::lock(&self.dir)?;
        let mut not_copied = NotCopied::default();
        let partitions = directory::partitions(&self.dir, &self.topics, &mut not_copied)?;
        let mut import =
            Import { cluster: self.cluster.connect().await?, partitions: &partitions, not_copied };
        let known = import.known_topics().await?;
        let (mut for_settings, mut for_id) = (import.cluster.lane(), import.cluster.lane());
        let names = Vec::from_iter(known.keys().cloned());
        let examined = try_join(import.compare(&known), settings::describe(&mut for_settings, &names));
        let (examined, producer) = join(examined, for_id.new_producer()).await;
        let (compared, mut described) = examined?;
        let mut table = Table::new(&["topic", "partition", "bytes", "plan"]);
        for ((topic, index), outcome) in &compared {
            let bytes = partitions[&(topic.clone(), *index)].bytes;
            table.push([topic.as_str().into(), (*index).into(), bytes.into(), plan(outcome).into()]);
        }
        table.print(self.cluster.output)?;
        let mut missing = BTreeMap::new();
        for (place, outcome) in compared {
            if let Comparison::Missing(records) = outcome {
                missing.insert(place, records);
            }
        }
        import.check_settings(&described, &mut missing)?;
        if !missing.is_empty() {
            confirm("Copy the records of these partitions?", self.yes)?;
            if !self.yes {
                // The settings may have changed while the prompt waited.
                described = settings::describe(&mut import.cluster, &names).await?;
                import.check_settings(&described, &mut missing)?;
            }
            let producer = producer?;
            let created = import.create_topics(&known, &mut missing).await?;
            let progress =
                Progress::begin("if the import is interrupted, run the same command again to continue")?;
            let copy = import.plan_copy((&known, described), missing, producer).await?;
            import.copy(copy, progress).await?;
            report_retention(&created)?;
        }
        import.not_copied.message().map_or(Ok(()), |message| Err(CommandError::Refused(message)))
    }
}

fn plan(outcome: &Comparison) -> String {
    match outcome {
        Comparison::Missing(MissingRecords { end: 0, .. }) => "copy".into(),
        Comparison::Missing(MissingRecords { end, .. }) => format!("continue at offset {end}"),
        Comparison::Complete => "skip: it is complete".into(),
        Comparison::Different => "skip: it has other records".into(),
        Comparison::Deleted => "skip: the cluster has deleted its first records".into(),
    }
}

struct Import<'a> {
    cluster: ClusterClient,
    partitions: &'a StoredPartitions,
    not_copied: NotCopied,
}

impl<'a> Import<'a> {
    /// The topics of the directory that exist in the cluster, by name.
    async fn known_topics(&mut self) -> Result<BTreeMap<String, ClusterTopic>, ClientError> {
        let topics: BTreeSet<&String> = self.partitions.keys().map(|(topic, _)| topic).collect();
        let known = self.cluster.all_topics().await?.into_iter().filter(|topic| topics.contains(&topic.name));
        Ok(known.map(|topic| (topic.name.clone(), topic)).collect())
    }

    /// Compares each partition with the cluster. Leaves out those that cannot be read.
    async fn compare(
        &mut self,
        known: &BTreeMap<String, ClusterTopic>,
    ) -> Result<BTreeMap<NamedPartition, Comparison>, ClientError> {
        let leaders = known.values().flat_map(ClusterTopic::known_leaders);
        let leaders = Vec::from_iter(leaders.filter(|(place, _)| self.partitions.contains_key(place)));
        // After an error, each partition reports its own.
        let ends = self.cluster.offsets(&leaders, OffsetAt::End).await.unwrap_or_default();
        let examine = async |lane: &mut ClusterClient, (place, files): (&NamedPartition, &PartitionFiles)| {
            let exists = known.get(&place.0).is_some_and(|topic| (place.1 as usize) < topic.partitions.len());
            Ok::<_, ClientError>(if exists && ends.get(place) != Some(&0) {
                compare(lane, place, files).await
            } else {
                Ok(ComparedPartition::new_partition(files))
            })
        };
        let all = self.cluster.in_lanes(self.partitions.iter().collect(), examine).await?;
        let mut outcomes = BTreeMap::new();
        for ((place, files), compared) in self.partitions.iter().zip(all) {
            files.damage.iter().for_each(|damage| self.not_copied.add(place, damage));
            let undecided = files.contents.undecided();
            if undecided > 0 {
                self.not_copied.add(
                    place,
                    format!(
                        "{} to transactions that were neither committed nor aborted",
                        counted(undecided, "record belongs|records belong")
                    ),
                );
            }
            match compared {
                Ok(ComparedPartition { outcome, damage }) => {
                    damage.into_iter().for_each(|damage| self.not_copied.add(place, damage));
                    match outcome {
                        Comparison::Different => self.not_copied.add(place, OTHER_RECORDS),
                        Comparison::Deleted => self.not_copied.add(place, DELETED_RECORDS),
                        Comparison::Missing(_) | Comparison::Complete => {}
                    }
                    outcomes.insert(place.clone(), outcome);
                }
                Err(why) => self.not_copied.add(place, why),
            }
        }
        Ok(outcomes)
    }

    /// Leaves out the partitions of existing topics that would delete or refuse their records.
    fn check_settings(
        &mut self,
        described: &SettingsByTopic,
        missing: &mut BTreeMap<NamedPartition, MissingRecords>,
    ) -> Result<(), ClientError> {
        for (topic, settings) in described {
            let files = self.files_of(topic, missing);
            if files.is_empty() {
                continue;
            }
            let needed = settings::needed(settings.as_ref().map_err(ClientError::clone)?, &files);
            if !needed.is_empty() {
                let why = format!(
                    "the topic would delete or reject records: run {}, then retry the import",
                    set_command(topic, &needed)
                );
                self.leave_out(topic, missing, why);
            }
        }
        Ok(())
    }

    fn files_of(
        &self,
        topic: &str,
        missing: &BTreeMap<NamedPartition, MissingRecords>,
    ) -> Vec<&PartitionFiles> {
        missing.range(partitions_of(topic)).map(|(place, _)| &self.partitions[place]).collect()
    }

    fn leave_out(
        &mut self,
        topic: &str,
        missing: &mut BTreeMap<NamedPartition, MissingRecords>,
        why: impl ToString,
    ) {
        for (place, _) in missing.extract_if(partitions_of(topic), |_, _| true) {
            self.not_copied.add(&place, why.to_string());
        }
    }

    /// Creates the topics that are missing, and adds partitions to the others. Returns the new ones.
    async fn create_topics(
        &mut self,
        known: &BTreeMap<String, ClusterTopic>,
        missing: &mut BTreeMap<NamedPartition, MissingRecords>,
    ) -> Result<Vec<String>, ClientError> {
        // The last partition of each topic counts.
        let counts: BTreeMap<String, i32> =
            missing.keys().map(|(topic, index)| (topic.clone(), index + 1)).collect();
        let keep = settings::KEEP_EVERYTHING.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let (mut wanted, mut smaller) = (vec![], vec![]);
        for (topic, count) in counts {
            match known.get(&topic) {
                None => wanted.push(creatable(&topic, Some(count), None, &keep)),
                Some(known) if (known.partitions.len() as i32) < count => {
                    smaller.push(extended(&topic, count, None));
                }
                Some(_) => {}
            }
        }
        let mut outcomes = Vec::from_iter(add_partitions(&mut self.cluster, smaller).await);
        let mut created = vec![];
        for mut page in pages(wanted, |topic| topic.num_partitions) {
            self.raise_limits(&mut page, missing).await?;
            for (topic, outcome) in create_each(&mut self.cluster, page).await? {
                match outcome {
                    Ok(()) => created.push(topic),
                    refused => outcomes.push((topic, refused)),
                }
            }
        }
        for (topic, outcome) in outcomes {
            match outcome {
                Err(why @ ClientError::Refused { .. }) => self.leave_out(&topic, missing, why),
                outcome => outcome?,
            }
        }
        created.sort();
        Ok(created)
    }

    /// Adds the settings with which new topics accept their records. A repeated import changes no existing topic.
    async fn raise_limits(
        &mut self,
        wanted: &mut [CreatableTopic],
        missing: &BTreeMap<NamedPartition, MissingRecords>,
    ) -> Result<(), ClientError> {
        let planned = planned_settings(&mut self.cluster, wanted.to_vec()).await?;
        for topic in wanted {
            let Some(settings) = planned.get(topic.name.as_str()) else { continue };
            let needed = settings::needed(settings, &self.files_of(&topic.name, missing));
            let needed = Vec::from_iter(needed.into_iter().map(|(key, value)| (key.to_owned(), value)));
            topic.configs.extend(creatable(&topic.name, None, None, &needed).configs);
        }
        Ok(())
    }

    /// Asks about the topics that were created or extended. Leaves out the partitions whose leader is unknown.
    async fn plan_copy(
        &mut self,
        (known, mut described): (&BTreeMap<String, ClusterTopic>, SettingsByTopic),
        missing: BTreeMap<NamedPartition, MissingRecords>,
        producer: ProducerFields,
    ) -> Result<DirectoryCopy<'a>, ClientError> {
        let mut leaders = BTreeMap::from_iter(known.values().flat_map(ClusterTopic::known_leaders));
        let new = missing.keys().filter(|place| !leaders.contains_key(place));
        let mut names = Vec::from_iter(new.map(|(topic, _)| topic.clone()));
        names.dedup();
        if !names.is_empty() {
            let mut lane = self.cluster.lane();
            let (settings, found) =
                join(settings::describe_new(&mut lane, &names), self.cluster.each_topic(&names)).await;
            leaders.extend(found?.iter().flatten().flat_map(ClusterTopic::known_leaders));
            // Without the settings, no batches are merged.
            described.extend(settings.unwrap_or_default());
        }
        let budgets = described
            .into_iter()
            .filter_map(|(topic, values)| Some((topic, TopicLimits::new(values.ok()?).batch_budget())));
        let (mut copy, budgets) = (DirectoryCopy::new(), BTreeMap::from_iter(budgets));
        for (place, records) in missing {
            let leader = match leaders.remove(&place) {
                Some(leader) => Ok(leader),
                None => self.cluster.leader(&place).await,
            };
            let (files, budget) = (&self.partitions[&place], budgets.get(&place.0).copied().unwrap_or(0));
            match leader {
                Ok(leader) => copy.add((place, leader), (files, records), producer, budget),
                Err(error) => self.not_copied.add(&place, error),
            }
        }
        Ok(copy)
    }

    async fn copy(
        &mut self,
        mut copy: DirectoryCopy<'_>,
        mut progress: Progress,
    ) -> Result<(), CommandError> {
        let copied = |copy: &DirectoryCopy<'_>| bytes(copy.partitions.iter().map(|it| it.copied_bytes).sum());
        let mut stop = Interruption::listen()?;
        while !copy.is_finished() {
            if stop.cancel(copy.advance(&mut self.cluster)).await.is_none() {
                progress.end()?;
                let advice = format!("copied {}; run the same command again to continue", copied(&copy));
                return Err(CommandError::Interrupted.with_advice(advice));
            }
            let unfinished = || copy.partitions.iter().filter(|it| it.error.is_none() && !it.is_complete());
            let left = unfinished().map(|it| it.files.bytes.saturating_sub(it.copied_bytes)).sum();
            if let count @ 1.. = unfinished().count() {
                progress.show(&format!("copying {}", counted(count, "partition")), left)?;
            }
        }
        for PartitionCopy { place, damage, error, .. } in &copy.partitions {
            damage.iter().for_each(|damage| self.not_copied.add(place, damage));
            error.iter().for_each(|error| self.not_copied.add(place, error));
        }
        progress.end()?;
        Ok(tell(&format!("copied {}", copied(&copy)))?)
    }
}

fn partitions_of(topic: &str) -> RangeInclusive<NamedPartition> {
    (topic.to_owned(), 0)..=(topic.to_owned(), i32::MAX)
}

fn report_retention(created: &[String]) -> Result<(), CommandError> {
    if let Some(first) = created.first() {
        tell(&format!(
            "new topics retain all records (retention.ms=-1): {}\n  to apply the cluster's default \
             retention, run for each: drave topic set {first} --reset retention.ms --reset retention.bytes",
            created.join(", ")
        ))?;
    }
    Ok(())
}
