//! Scenarios of commands to the controller, in `tests/scenarios/controller/*.txt`.
//!
//! A block has a command with its indented items, a line `----`, and the result: `! CODE` for a refused command, the
//! answer for each item, and `+` before each change. `#3` is the third generated id, `2@d21` a replica on broker 2 in
//! directory 21, and `epoch 4.7` leader epoch 4 with partition epoch 7.

mod input;
mod output;

use super::*;
use crate::change::{ConfigResource, ConfigSet, DRAVE_VERSION, MetadataEntry};
use crate::features;
use crate::image::{MetadataPosition, TopicImage};
use common::types::{Now, Uuid};
use config::{BrokerConfig, HostEnvironment, Layers};
use std::time::Duration;

/// The cluster of one scenario file. It starts with the `drave.version` of a new cluster, and no other feature.
#[derive(Clone)]
pub struct World {
    pub image: MetadataImage,
    policy: Policy,
    seed: u64,
    term_age: Duration,
    ids_generated: u128,
    pub incarnations: u128,
}

impl Default for World {
    fn default() -> World {
        let policy = Policy { config: BrokerConfig::default(), max_partitions_per_request: 20 };
        let mut image = MetadataImage::default();
        let initial = features::initial_levels().into_iter().find(|(name, _)| *name == DRAVE_VERSION);
        let (name, level) = initial.expect("a level of drave.version");
        image.apply_all(&[Change::feature_level(name, level)]).expect("a valid change");
        World { image, policy, seed: 0, term_age: Duration::MAX, ids_generated: 0, incarnations: 0 }
    }
}

impl World {
    fn set_policy(&mut self, text: &str) {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        let fixed = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let layers = Layers { fixed, ..Layers::default() };
        self.policy.config =
            BrokerConfig::new(layers, HostEnvironment::default()).expect("a valid configuration");
    }

    pub fn topic(&self, name: &str) -> &TopicImage {
        self.image.topics.by_name(name).expect("a topic of this name")
    }

    /// Decides on a command, encodes and decodes the entry, applies it, and returns the result as text.
    pub fn submit<C: Command>(&mut self, command: C, show: impl Fn(&C::Answer) -> String) -> String {
        let before = self.image.clone();
        match self.decide(command) {
            Err(code) => format!("! {code:?}\n"),
            Ok((changes, answer)) => {
                let changes = changes.iter().map(|change| output::change(change, &before, &self.image));
                show(&answer) + &changes.collect::<String>()
            }
        }
    }

    /// Decides on a command and applies its changes.
    pub fn decide<C: Command>(&mut self, command: C) -> Decision<C::Answer> {
        let predecessor = self.image.last_entry;
        let mut generated = self.ids_generated;
        let mut fresh_id = || {
            generated += 1;
            Uuid::from_u128(generated)
        };
        let mut inputs = Inputs {
            now: Now::default(),
            expiry_time: Now::default().wall,
            index: predecessor + 1,
            term_age: self.term_age,
            voters: 1,
            seed: self.seed,
            fresh_id: &mut fresh_id,
            policy: &self.policy,
        };
        let decision = command.decide(&self.image, &mut inputs);
        self.ids_generated = generated;
        let (changes, answer) = decision?;
        self.commit(MetadataEntry { term: 1, predecessor, changes: changes.clone() });
        Ok((changes, answer))
    }

    fn commit(&mut self, entry: MetadataEntry) {
        if entry.changes.is_empty() {
            return;
        }
        let read = MetadataEntry::decode(&entry.encode()).expect("what was encoded");
        assert_eq!(read, entry);
        let at = MetadataPosition { index: entry.predecessor + 1, term: 1 };
        assert_eq!(self.image.apply_entry(at, &read), Ok(Ok(())));
        let mut snapshot = Vec::new();
        self.image.write_snapshot(&mut snapshot).expect("memory");
        assert_eq!(MetadataImage::read_snapshot(&snapshot).expect("what was written"), self.image);
    }

    /// Runs a command with its items in the syntax of the scenarios.
    pub fn run(&mut self, command: &str) -> String {
        let (first, items) = command.split_once('\n').unwrap_or((command, ""));
        let (verb, rest) = first.split_once(' ').unwrap_or((first, ""));
        match verb {
            "policy" => self.set_policy(rest),
            "seed" => self.seed = rest.parse().expect("a number"),
            "term-age" => self.term_age = Duration::from_secs(rest.parse().expect("seconds")),
            // Sets a level without the checks of UpdateFeatures.
            "stored-feature" => {
                let (name, level) = rest.split_once('=').expect("name=level");
                let changes = vec![Change::feature_level(name, level.parse().expect("a number"))];
                self.commit(MetadataEntry { term: 1, predecessor: self.image.last_entry, changes });
            }
            // Gives the cluster a `min.insync.replicas`, as if it had formed with one.
            "stored-minimum" => {
                let (resource, key) = (ConfigResource::all_brokers(), config::MIN_INSYNC_REPLICAS.into());
                let set = Change::ConfigSet(ConfigSet { resource, key, value: rest.into() });
                self.image.apply_all(&[set]).expect("a valid change");
            }
            _ => return input::submit(self, verb, rest, items),
        }
        String::new()
    }
}

#[cfg(test)]
mod tests {
    use super::World;
    use common::testing::come_out_as_written;

    /// Returns the scenario with the current output of its commands.
    fn replay(text: &str) -> String {
        let mut world = World::default();
        let blocks = text.trim_end().split("\n\n").map(|block| {
            let lines: Vec<_> = block.lines().take_while(|line| *line != "----").collect();
            let command: Vec<_> = lines.iter().copied().filter(|line| !line.starts_with("# ")).collect();
            let output = if command.is_empty() { String::new() } else { world.run(&command.join("\n")) };
            let rule = if output.is_empty() { "" } else { "----\n" };
            format!("{}\n{rule}{output}", lines.join("\n"))
        });
        blocks.collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn scenarios_come_out_as_written() {
        come_out_as_written("controller", replay);
    }
}
