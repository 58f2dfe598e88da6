//! The state machine of the quorum: it applies entries and publishes images.

use super::features::unsupported_level;
use super::secrets::{drops_secret, has_dropped_secret};
use super::{MetadataEntry, MetadataImage};
use crate::image::{MetadataPosition, SupportedFeature};
use arc_swap::ArcSwap;
use bytes::Bytes;
use raft::{CommandFilter, FrozenState, LogPosition, RestoreError, StateMachine};
use std::io;
use std::sync::Arc;
use tokio::sync::watch;

/// The result of `apply` for the proposer of the entry.
pub(super) const APPLIED: &[u8] = &[0];
const REFUSED: &[u8] = &[1];

/// Applies the metadata log. The quorum owns it; all others read the images that it publishes.
pub struct MetadataMachine {
    image: Arc<MetadataImage>,
    images: Arc<ArcSwap<MetadataImage>>,
    newest: watch::Sender<Arc<MetadataImage>>,
    /// Set once, by an entry that this release cannot read or that contradicts the image. The image does not change
    /// after it.
    failure: watch::Sender<Option<String>>,
    /// The feature levels of this node. `None` if it supports all.
    supported: Option<Vec<SupportedFeature>>,
    /// Of the last entry or snapshot.
    has_dropped_secret: bool,
}

/// Read access to the machine's images.
#[derive(Clone)]
pub struct PublishedImages {
    pub(super) images: Arc<ArcSwap<MetadataImage>>,
    pub(super) newest: watch::Receiver<Arc<MetadataImage>>,
    pub(super) failure: watch::Receiver<Option<String>>,
}

impl MetadataMachine {
    /// An empty machine and its images.
    pub fn new() -> (MetadataMachine, PublishedImages) {
        let image = Arc::new(MetadataImage::default());
        let images = Arc::new(ArcSwap::new(image.clone()));
        let (newest, newest_receiver) = watch::channel(image.clone());
        let (failure, failure_receiver) = watch::channel(None);
        let published =
            PublishedImages { images: images.clone(), newest: newest_receiver, failure: failure_receiver };
        let machine =
            MetadataMachine { image, images, newest, failure, supported: None, has_dropped_secret: false };
        (machine, published)
    }

    /// The machine of a node that stops once the cluster has finalised a level that it does not support.
    pub fn supporting(self, features: Vec<SupportedFeature>) -> MetadataMachine {
        MetadataMachine { supported: Some(features), ..self }
    }

    fn check_levels(&self, image: &MetadataImage) -> Result<(), String> {
        match self.supported.as_ref().and_then(|supported| unsupported_level(image, supported)) {
            Some((name, level)) => Err(format!(
                "the cluster uses {name} {level}, which this release does not support; upgrade this node"
            )),
            None => Ok(()),
        }
    }

    fn publish(&mut self, image: MetadataImage) {
        self.has_dropped_secret = drops_secret(&self.image, &image);
        self.image = Arc::new(image);
        self.images.store(self.image.clone());
        self.newest.send_replace(self.image.clone());
    }

    fn fail(&self, at: LogPosition, reason: String) {
        let line = format!("metadata log, index {} of term {}: {reason}", at.index, at.term);
        tracing::error!("{line}");
        self.failure.send_replace(Some(line));
    }

    fn has_failed(&self) -> bool {
        self.failure.borrow().is_some()
    }

    /// Whether the entry had an effect. An error stops the node.
    fn try_apply(&mut self, at: LogPosition, command: &[u8]) -> Result<bool, String> {
        let entry = MetadataEntry::decode(command).map_err(|error| error.to_string())?;
        let mut image = MetadataImage::clone(&self.image);
        let position = MetadataPosition { index: at.index, term: at.term };
        let effect = image.apply_entry(position, &entry).map_err(|error| error.to_string())?;
        self.check_levels(&image)?;
        if let Err(stale) = &effect {
            tracing::info!("metadata entry {} has no effect: {stale}", at.index);
        }
        self.publish(image);
        self.has_dropped_secret |= has_dropped_secret(&entry, &self.image);
        Ok(effect.is_ok())
    }
}

impl StateMachine for MetadataMachine {
    fn apply(&mut self, at: LogPosition, command: &[u8]) -> Bytes {
        if self.has_failed() {
            return Bytes::from_static(REFUSED);
        }
        match self.try_apply(at, command) {
            Ok(true) => Bytes::from_static(APPLIED),
            Ok(false) => Bytes::from_static(REFUSED),
            Err(reason) => {
                self.fail(at, reason);
                Bytes::from_static(REFUSED)
            }
        }
    }

    fn freeze(&self) -> FrozenState {
        let image = self.image.clone();
        let failed = self.has_failed();
        Box::new(move |out| {
            if failed {
                // A snapshot would remove the failed entry from the log.
                return Err(io::Error::other("the metadata log could not be applied"));
            }
            image.write_snapshot(out)
        })
    }

    fn restore(&mut self, _at: LogPosition, snapshot: &[u8]) -> Result<(), RestoreError> {
        let image =
            MetadataImage::read_snapshot(snapshot).map_err(|error| RestoreError(error.to_string()))?;
        self.check_levels(&image).map_err(RestoreError)?;
        self.publish(image);
        Ok(())
    }

    fn has_dropped_secret(&self) -> bool {
        self.has_dropped_secret && !self.has_failed()
    }

    fn dropped_secrets(&self) -> Option<CommandFilter> {
        // Only the mirrors, because the filter outlives the image.
        let image = MetadataImage { mirrors: self.image.mirrors.clone(), ..MetadataImage::default() };
        Some(Arc::new(move |command| {
            MetadataEntry::decode(command).is_ok_and(|entry| has_dropped_secret(&entry, &image))
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::super::change::{Change, ProducerIdsAllocated};
    use super::*;

    fn entry(term: u64, predecessor: u64, next: i64) -> Vec<u8> {
        let changes = vec![Change::ProducerIdsAllocated(ProducerIdsAllocated { next })];
        MetadataEntry { term, predecessor, changes }.encode()
    }

    fn at(term: u64, index: u64) -> LogPosition {
        LogPosition { term, index }
    }

    fn state(images: &PublishedImages) -> (i64, u64, u64) {
        let image = images.images.load();
        assert!(Arc::ptr_eq(&image, &images.newest.borrow()));
        (image.next_producer_id, image.last_entry, image.applied.index)
    }

    #[test]
    fn an_entry_has_an_effect_only_after_its_predecessor_and_in_its_term() {
        let (mut machine, images) = MetadataMachine::new();
        assert_eq!(machine.apply(at(1, 2), &entry(1, 0, 10)), APPLIED);
        assert_eq!(machine.apply(at(1, 3), &entry(1, 0, 20)), REFUSED);
        assert_eq!(machine.apply(at(1, 4), &entry(1, 3, 30)), REFUSED);
        assert_eq!(machine.apply(at(2, 5), &entry(1, 2, 40)), REFUSED);
        assert_eq!(state(&images), (10, 2, 5));
        assert_eq!(machine.apply(at(2, 6), &entry(2, 2, 50)), APPLIED);
        assert_eq!(state(&images), (50, 6, 6));
    }

    #[test]
    fn entries_continue_after_a_snapshot() {
        let (mut machine, _) = MetadataMachine::new();
        machine.apply(at(1, 2), &entry(1, 0, 10));
        machine.apply(at(1, 3), &entry(1, 0, 20));
        let mut snapshot = Vec::new();
        machine.freeze()(&mut snapshot).expect("memory");
        let (mut other, images) = MetadataMachine::new();
        other.restore(at(1, 3), &snapshot).expect("a snapshot");
        assert_eq!(state(&images), (10, 2, 3));
        assert_eq!(other.apply(at(1, 4), &entry(1, 2, 30)), APPLIED);
        assert!(other.restore(at(1, 3), &snapshot[..20]).is_err());
    }

    #[test]
    fn a_level_that_this_release_does_not_support_stops_the_machine() {
        let raised = MetadataEntry {
            term: 1,
            predecessor: 0,
            changes: vec![Change::feature_level("drave.version", 2)],
        };
        let (machine, images) = MetadataMachine::new();
        let mut machine = machine.supporting(vec![]);
        assert_eq!(machine.apply(at(1, 1), &raised.encode()), REFUSED);
        let expected =
            "the cluster uses drave.version 2, which this release does not support; upgrade this node";
        let failure = images.failure.borrow().clone().expect("a reason");
        assert_eq!(failure, format!("metadata log, index 1 of term 1: {expected}"));

        let (mut newer, _) = MetadataMachine::new();
        assert_eq!(newer.apply(at(1, 1), &raised.encode()), APPLIED);
        let mut snapshot = Vec::new();
        newer.freeze()(&mut snapshot).expect("memory");
        let (machine, _) = MetadataMachine::new();
        let refused = machine.supporting(vec![]).restore(at(1, 1), &snapshot);
        assert_eq!(refused.expect_err("a reason").0, expected);
    }

    #[test]
    fn an_unknown_kind_of_change_stops_the_machine() {
        let (mut machine, images) = MetadataMachine::new();
        machine.apply(at(1, 1), &entry(1, 0, 10));
        let mut unknown = entry(1, 1, 20);
        unknown[22] = 99;
        assert_eq!(machine.apply(at(1, 2), &unknown), REFUSED);
        assert_eq!(machine.apply(at(1, 3), &entry(1, 1, 30)), REFUSED);
        assert_eq!(state(&images), (10, 1, 1));
        let line = images.failure.borrow().clone();
        let expected = "metadata log, index 2 of term 1: change kind 99 version 1 is not known to this release; \
                        upgrade this node";
        assert_eq!(line.as_deref(), Some(expected));
        assert!(machine.freeze()(&mut Vec::new()).is_err());
    }
}
