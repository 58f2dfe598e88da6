//! The end of a log at the instant of a backup. Its manifest may reach further, and a restore cuts it there.

use crate::error::TierError;
use crate::head::{PartitionHead, RemoteSegment};
use crate::object::Footer;
use crate::remote_log::RemoteLog;
use common::types::{LeaderEpoch, Offset};
use futures_util::TryStreamExt;
use serde::{Deserialize, Serialize};
use storage::producers::Producers;

/// Far below the default `producer.id.expiration.ms`: a snapshot still has each producer that was active within it.
const REMEMBERED_MS: i64 = 3_600_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogCut {
    pub end: Offset,
    /// With these, a restore need not read the last segment twice.
    pub open: Vec<UnfinishedTransaction>,
}

/// A leader's answer with its cut, in JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LeaderCut {
    #[serde(flatten)]
    pub cut: LogCut,
    /// Of the last record before the cut. Logs that agree in it agree in all earlier records (KIP-279). `None` for an
    /// empty log, and from release 0.8.0.
    #[serde(default)]
    pub last_epoch: Option<LeaderEpoch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnfinishedTransaction {
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    pub(crate) first_offset: Offset,
    pub(crate) last_timestamp: i64,
}

impl LogCut {
    /// `producers` is the state at `end`.
    pub fn at(end: Offset, producers: &Producers) -> LogCut {
        let open = producers.in_transaction().filter_map(|(producer_id, state)| {
            let (epoch, last_timestamp) = (state.epoch, state.last_timestamp);
            Some(UnfinishedTransaction {
                producer_id,
                epoch,
                first_offset: state.txn_first_offset?,
                last_timestamp,
            })
        });
        let mut open = Vec::from_iter(open);
        open.sort_unstable_by_key(|it| it.producer_id);
        LogCut { end, open }
    }

    /// The last stable offset at that instant. No later record may replace an earlier one before the backup has both.
    pub fn stable_end(&self) -> Offset {
        self.open.iter().map(|it| it.first_offset).fold(self.end, Offset::min)
    }

    /// The offset of the first transactional batch or marker after the cut, or else the end of `head`. `time` is that
    /// of the backup, in milliseconds since the epoch.
    pub async fn next_transaction(
        &self,
        log: &RemoteLog,
        head: &PartitionHead,
        time: i64,
    ) -> Result<Offset, TierError> {
        let mut checked_at = time;
        for segment in head.within(self.end..Offset::MAX) {
            let footer = log.load_footer(segment).await?;
            let is_recent = segment.uploaded_at.saturating_sub(checked_at) < REMEMBERED_MS;
            checked_at = segment.uploaded_at;
            if is_recent && lacks_transactions(log, segment, &footer).await? {
                continue;
            }
            let later = footer.blocks.into_iter().filter(|block| block.end > self.end);
            let mut blocks = log.scan(*segment, later.collect()).await;
            while let Some(block) = blocks.try_next().await? {
                let mut headers = block.iter().map(|batch| &batch.header);
                if let Some(first) =
                    headers.find(|it| it.base_offset >= self.end && it.attributes.is_transactional())
                {
                    return Ok(first.base_offset);
                }
            }
        }
        Ok(head.end())
    }
}

/// Spares the download of a segment whose snapshot knows no transactional producer.
async fn lacks_transactions(
    log: &RemoteLog,
    segment: &RemoteSegment,
    footer: &Footer,
) -> Result<bool, TierError> {
    Ok(log.load_producers(segment, footer).await?.is_some_and(|producers| {
        producers
            .iter()
            .all(|(_, it)| it.txn_first_offset.is_none() && it.coordinator_epoch.known().is_none())
    }))
}
