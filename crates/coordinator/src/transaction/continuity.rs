//! Detects transactions that may have lost unsynced writes, as in a power failure that their producer has outlived.
//!
//! Such writes are lost only if a replica is elected that was not eligible, and the metadata records these elections.
//! If `__transaction_state` has lost the beginning of a transaction, the rest looks like a new one: no request says
//! that it is the first. After such an election, each producer is in doubt until it asks for a new epoch,
//! or commits a transaction whose partitions were all added before.

use super::record::{TransactionRecord, TransactionStatus};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use metadata::MetadataImage;
use metadata::controller::TRANSACTIONS_TOPIC;

/// Which elections affect a producer's open or next transaction. By default, all of them do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Continuity {
    /// An index of the metadata log at which the transaction had not begun.
    since: u64,
    /// The registration of some partitions may have been lost before the last one was added.
    may_lack_partitions: bool,
}

impl Continuity {
    /// For a producer that is known to have no open transaction.
    pub(super) fn begin(image: &MetadataImage) -> Continuity {
        Continuity { since: image.last_entry, may_lack_partitions: false }
    }

    /// After partitions were added to a transactional id that had this status.
    pub(super) fn extended(self, status: TransactionStatus, image: &MetadataImage) -> Continuity {
        if self.is_broken_in(TRANSACTIONS_TOPIC, image) {
            Continuity { may_lack_partitions: true, ..self }
        } else if status == TransactionStatus::Ongoing {
            self
        } else {
            Continuity::begin(image)
        }
    }

    /// Whether this also applies to the next transaction of the same epoch. A partition whose registration was lost
    /// gets no marker, so the next commit would include its records.
    pub(super) fn outlasts_end(self, committed: bool) -> bool {
        !committed || self.may_lack_partitions
    }

    fn is_broken_in(self, topic: &str, image: &MetadataImage) -> bool {
        image.topics.by_name(topic).is_some_and(|topic| topic.last_unclean_election() > Some(self.since))
    }

    /// The value of the tagged field, if there is one.
    pub(super) fn encode(self) -> Option<Bytes> {
        (self != Continuity::default()).then(|| {
            let mut out = BytesMut::new();
            out.put_u64(self.since);
            out.put_u8(self.may_lack_partitions.into());
            out.freeze()
        })
    }

    pub(super) fn decode(mut field: &[u8]) -> Option<Continuity> {
        Some(Continuity {
            since: field.try_get_u64().ok()?,
            may_lack_partitions: field.try_get_u8().ok()? != 0,
        })
    }
}

impl TransactionRecord {
    /// The topics that may have lost unsynced writes of the open transaction, with repetitions. Assumes that the last
    /// addition of partitions was synced.
    pub fn topics_in_doubt(&self, image: &MetadataImage) -> impl Iterator<Item = &str> {
        let own = self.partitions.iter().map(|(topic, _)| topic.as_str());
        own.filter(move |topic| self.continuity.is_broken_in(topic, image))
            .chain(self.continuity.may_lack_partitions.then_some(TRANSACTIONS_TOPIC))
            .filter(move |_| self.status == TransactionStatus::Ongoing)
    }
}
