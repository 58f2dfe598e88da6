//! The copy that a restore makes before it creates a topic. Any broker can continue it.
//!
//! ```text
//!   copy segments ─► seal ─► write heads ─► create the topic ─► finish
//! ```
//! A copied segment is named after its immutable source, so runs with different plans can share segments. They cannot
//! share heads: a conditional write of the object `restores/<topic id>` first seals the copy for one plan.

use crate::cluster::topic_prefix;
use crate::deletion::ObjectDeletion;
use crate::encoding::encode;
use crate::error::TierError;
use crate::restore::PartitionRestore;
use crate::store::RemoteStore;
use aws_lc_rs::digest::{SHA256, digest};
use common::seam::Clock;
use common::seam::bucket::{ObjectVersion, PutCondition};
use common::types::{Uuid, Wall};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use storage::kafka_uuid;
use tokio::time::sleep;

pub(crate) const RESTORES: &str = "restores";
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3600);
/// Covers a weekend.
const ABANDONED_AFTER: Duration = Duration::from_secs(3 * 24 * 3600);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
enum Stage {
    Copying,
    /// With the digest of the plan.
    Sealed(Vec<u8>),
    Abandoned,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct CopyState {
    source: Uuid,
    name: String,
    stage: Stage,
    /// In milliseconds since the epoch.
    renewed_at: i64,
}

impl CopyState {
    fn idle_time(&self, now: Wall) -> Duration {
        now.since(Wall::from_unix_ms(self.renewed_at))
    }

    fn admits(&self, sealed: &Stage) -> bool {
        self.stage == Stage::Copying || self.stage == *sealed
    }
}

fn state_name(topic: Uuid) -> String {
    format!("{RESTORES}/{}", kafka_uuid::encode(topic))
}

fn losses_name(topic: Uuid) -> String {
    format!("{}/losses", topic_prefix(topic))
}

pub struct TopicCopy<'a> {
    store: &'a RemoteStore,
    /// The id of the new topic.
    pub topic: Uuid,
    sealed: Stage,
}

impl<'a> TopicCopy<'a> {
    /// Continues a copy of `source` for the topic `name`, or begins one. `was_created` includes deleted topics.
    pub async fn open(
        store: &'a RemoteStore,
        (source, name): (Uuid, &str),
        settings: &impl Serialize,
        plans: &[PartitionRestore],
        was_created: impl Fn(Uuid) -> bool,
    ) -> Result<TopicCopy<'a>, TierError> {
        let logs = Vec::from_iter(
            plans
                .iter()
                .map(|plan| (plan.head.leader_epoch, plan.offsets(), &plan.head.segments, &plan.lost)),
        );
        let sealed = Stage::Sealed(digest(&SHA256, &encode(&(settings, logs))).as_ref().to_vec());
        for topic in store.unfinished_copies().await? {
            if kafka_uuid::are_related(topic, source)
                && !was_created(topic)
                && let Some((state, _)) = store.copy_state(topic).await?
                && state.source == source
                && state.name == name
                && state.admits(&sealed)
            {
                let copy = TopicCopy { store, topic, sealed };
                return copy.renew(None).await.map(|()| copy);
            }
        }
        let (topic, renewed_at) = (kafka_uuid::descendant(source), Clock::wall().unix_ms());
        let state = CopyState { source, name: name.into(), stage: Stage::Copying, renewed_at };
        store.write_copy_state(topic, &state, PutCondition::IfAbsent).await?;
        Ok(TopicCopy { store, topic, sealed })
    }

    /// Keeps a long copy from being abandoned. Returns only if it cannot be completed.
    pub async fn keep_alive(&self) -> TierError {
        loop {
            sleep(RENEWAL_INTERVAL).await;
            if let Err(lost @ TierError::CopySuperseded) = self.renew(None).await {
                return lost;
            }
        }
    }

    /// Must precede the heads, and again the creation of the topic: it proves that the objects will remain.
    pub async fn seal(&self) -> Result<(), TierError> {
        self.renew(Some(self.sealed.clone())).await
    }

    /// Keeps the description of the records that the sealed copy lacks, for as long as its topic exists.
    pub async fn record_losses(&self, losses: &str) -> Result<(), TierError> {
        self.store.check_writable()?;
        self.store.put(&losses_name(self.topic), encode(&losses), PutCondition::Always).await
    }

    /// The topic exists, and owns the objects.
    pub async fn finish(self) -> Result<(), TierError> {
        self.store.delete(ObjectDeletion::RestoreEnded, &state_name(self.topic)).await
    }

    async fn renew(&self, next: Option<Stage>) -> Result<(), TierError> {
        let stored = self.store.copy_state(self.topic).await?.filter(|(state, _)| state.admits(&self.sealed));
        let (state, version) = stored.ok_or(TierError::CopySuperseded)?;
        let (stage, now) = (next.unwrap_or_else(|| state.stage.clone()), Clock::wall());
        if stage == state.stage && state.idle_time(now) < RENEWAL_INTERVAL {
            return Ok(());
        }
        let state = CopyState { stage, renewed_at: now.unix_ms(), ..state };
        self.store.write_copy_state(self.topic, &state, PutCondition::IfUnchanged(version)).await
    }
}

impl RemoteStore {
    /// See [`TopicCopy::record_losses`].
    pub async fn restore_losses(&self, topic: Uuid) -> Result<Option<String>, TierError> {
        Ok(self.get_decoded::<String>(&losses_name(topic)).await?.map(|(losses, _)| losses))
    }

    /// The ids of their topics.
    pub async fn unfinished_copies(&self) -> Result<Vec<Uuid>, TierError> {
        let names = self.list(RESTORES).await?;
        Ok(names.iter().filter_map(|name| kafka_uuid::decode(name.rsplit('/').next()?)).collect())
    }

    /// Marks an abandoned copy for deletion. `was_created` must come from metadata that is more recent than `now`.
    pub async fn expire_copy(&self, topic: Uuid, was_created: bool, now: Wall) -> Result<(), TierError> {
        if !was_created {
            let stored = self.copy_state(topic).await?;
            let Some((state, version)) = stored.filter(|(state, _)| state.idle_time(now) >= ABANDONED_AFTER)
            else {
                return Ok(());
            };
            let state = CopyState { stage: Stage::Abandoned, ..state };
            self.write_copy_state(topic, &state, PutCondition::IfUnchanged(version)).await?;
            self.mark_deleted(topic).await?;
            tracing::info!(topic = %state.name, "deleting the partial copy of an abandoned restore");
        }
        self.delete(ObjectDeletion::RestoreEnded, &state_name(topic)).await
    }

    /// A copy whose state is unreadable is neither continued nor deleted.
    async fn copy_state(&self, topic: Uuid) -> Result<Option<(CopyState, ObjectVersion)>, TierError> {
        match self.get_decoded(&state_name(topic)).await {
            Err(TierError::Corrupt(_)) => Ok(None),
            found => found,
        }
    }

    async fn write_copy_state(
        &self,
        topic: Uuid,
        state: &CopyState,
        condition: PutCondition,
    ) -> Result<(), TierError> {
        self.check_writable()?;
        let response = self.put(&state_name(topic), encode(state), condition).await;
        match self.copy_state(topic).await? {
            Some((stored, _)) if stored == *state => Ok(()),
            _ => response.and(Err(TierError::CopySuperseded)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::testing::MemoryBucket;
    use config::BrokerConfig;
    use std::sync::Arc;

    const ORDERS: (Uuid, &str) = (Uuid::max(), "orders");

    async fn writable() -> Arc<RemoteStore> {
        let store =
            RemoteStore::new(Arc::new(MemoryBucket::default()), BrokerConfig::default().remote_storage);
        store.set_id(Uuid::max());
        store.allow_writes(Duration::MAX);
        store
    }

    async fn open(store: &RemoteStore, plan: u8) -> TopicCopy<'_> {
        TopicCopy::open(store, ORDERS, &plan, &[], |_| false).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn two_plans_share_a_copy_until_one_seals_it() {
        let store = writable().await;
        let (first, second) = (open(&store, 1).await, open(&store, 2).await);
        assert_eq!(first.topic, second.topic);
        assert_eq!((first.seal().await, second.seal().await), (Ok(()), Err(TierError::CopySuperseded)));
        assert_eq!(open(&store, 1).await.topic, first.topic);
        assert_ne!(open(&store, 2).await.topic, first.topic);
    }

    #[tokio::test(start_paused = true)]
    async fn the_id_of_a_created_topic_is_not_used_again() {
        let store = writable().await;
        let first = open(&store, 1).await.topic;
        let second = TopicCopy::open(&store, ORDERS, &1_u8, &[], |topic| topic == first).await.unwrap();
        assert_ne!(second.topic, first);
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_idle_copy_without_a_topic_is_deleted() {
        for (was_created, days, is_kept) in [(false, 2, true), (true, 4, true), (false, 4, false)] {
            let store = writable().await;
            let copy = open(&store, 1).await;
            let head = format!("{}/0/head", topic_prefix(copy.topic));
            store.put(&head, "head".into(), PutCondition::Always).await.unwrap();
            let later = Wall::from_unix_ms(Clock::wall().unix_ms() + days * 86_400_000);
            store.expire_copy(copy.topic, was_created, later).await.unwrap();
            for topic in store.marked_topics().await.unwrap() {
                store.prune_marked_topic(topic, &Default::default()).await.unwrap();
            }
            assert_eq!(store.get(&head).await.unwrap().is_some(), is_kept);
            assert_eq!(copy.seal().await.is_ok(), days == 2);
        }
    }
}
