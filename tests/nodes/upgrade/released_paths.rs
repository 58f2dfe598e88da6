//! Compiles only while public items that have moved or were renamed are reachable under their released paths.

#![allow(unused_imports, deprecated)]

use cli::{
    Acl, BatchTransaction, ClientError, ClusterClient, ClusterTopic, CommandError, ConfigOwner,
    ConsoleClient, ConsoleCommand, DescribedConfig, GroupRecordDecoder, HostAnswer, HostBroker, KafkaTool,
    MetadataLogCheck, MirroredSettings, OffsetAt, PartitionPlace, ProgressSample, RecordDecoder,
    RecordFilter, SourceBatches, SourceFetch, SourceGroup, SourceTopic, ToolFailed, complete, kafka_tool,
    registry_client, searchable, unknown_word,
};
use common::config::security::ListenerSecurity;
use common::config::{BrokerConfig, TopicConfig};
use common::mirror::MirrorOrder;
use common::seam::net::BbrRestarts;
use common::types::{BrokerId, UTF8_MARK, UTF16_MARKS, decode_text, utf16, whole_match, without_quotes};
use coordinator::transaction::record::NamedPartition;
use drave::api::is_internal;
use drave::broker::BrokerError::Protection;
use placement::report::BalancerOrder;
use replication::partition::replica::{
    Acks, FetchPosition, FollowerRead, LeaderAppend, LogFault, PinRequest, QueueBacklog, ReadRecords, Replica,
};
use schedule::ScheduleFigures;
use share::ShareFigures;
use transport::tls::{InvalidProtection, ListenerProtection};
use transport::wire::compacted_copy::{CompactedEnd, CompactedRecords, PartialCopy};
use transport::wire::fetch_response::PartitionReply;
use transport::wire::replica_fetch::{ReplicaFetchPartition, ReplicaFetchTarget};

const _: fn(&drave::api::ControllerContext) = |node| {
    let _ = &node.protections;
    let _ = (common::seam::Clock::corrected_wall, common::seam::ClockGuard::resume_from_record);
    let _ = (common::seam::SteadyClock::expiry_now, replication::partition::replica::Replica::newest);
    let _ = (PartialCopy::from_tags, replication::partition::replica::Replica::append_compacted);
    let _ = |replica: &std::sync::Arc<Replica>, records: bytes::Bytes, now| {
        let _ = replica.append(LeaderAppend { records: records.clone(), acks: Acks::All }, now);
        let _ = replica.append_group(vec![Ok(records)], None, Acks::All, now);
        (replica.is_full_queue(), replica.is_full_schedule(), replica.tier_usage(), replica.relax())
    };
    let _ = |broker: &drave::api::BrokerContext| {
        (broker.services.takes_backups(), broker.services.backup_overview())
    };
    let _ = storage::log::LogWriter::trusted_compacted_end;
    let _ = |a: FetchPosition, b: FollowerRead, c: ReadRecords| (a.copy, b.copy, c.compaction);
    let _ = |a: ReplicaFetchTarget, b: ReplicaFetchPartition, c: PartitionReply| {
        (a.copy, b.compaction, c.compaction)
    };
    let _ = replication::partition::state::State::follower_continues_copy;
    let _ = net::BoundListener::protected_by;
    let _ = (BbrRestarts::new, BbrRestarts::before_send, transport::tls::OwnedOutput::socket);
    let _ = share::SharePartition::figures;
    let _ = share::leader::LedPartition::figures;
    let _ = (share::leader::ShareLeader::figures, share::leader::ShareLeader::figures_of);
};
