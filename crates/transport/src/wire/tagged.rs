//! Tagged fields that Drave adds to public messages. Kafka ignores them.

use bytes::Bytes;

/// A field of ApiVersions, without a value. The response repeats it if the node has no authorizer.
pub const PERMITS_ALL: i32 = 10_000;
/// A field of ApiVersions, without a value. In the response it has the client's principal and groups, as a JSON pair.
pub const OWN_USER: i32 = 10_001;
/// A field of a partition in ListOffsets. In a request it has offsets, in the response the time of the record at each
/// of them, or -1.
pub const RECORD_TIMES: i32 = 10_000;
/// A field of a partition in ListOffsets. In a request it has the name of a share group, in the response the
/// number of records that the group has in flight and whether it has workers with leases (1 or 0).
pub const IN_FLIGHT: i32 = 10_001;
/// A field of a partition in ListOffsets, without a value. The response repeats it if the topic is a schedule topic.
pub const IS_SCHEDULE: i32 = 10_002;
/// A field of a partition in ListOffsets, empty in a request. The response names the reason why the log starts at its
/// offset, if known.
pub const START_REASON: i32 = 10_003;
/// A field of a partition in ListOffsets, empty in a request. For a FIFO queue, the response has the numbers of ids
/// that its leader remembers, and of duplicates that this broker has dropped.
pub const FIFO_COUNTS: i32 = 10_010;
/// A field of a partition in Produce, empty in a request: the leader of a FIFO queue drops the duplicates in the batch.
/// The response has the [`super::deduplication::StoredMessage`] of each record.
pub const DEDUPLICATE: i32 = 10_000;
/// A field of a log directory in the response to DescribeLogDirs: the bytes that records of clients leave free.
pub const MIN_FREE_BYTES: i32 = 10_000;

/// A field of a log directory in DescribeLogDirs: for how long its disk has not responded, in milliseconds.
pub const UNRESPONSIVE_MS: i32 = 10_001;

/// A field of a log directory in DescribeLogDirs: the estimated time until it rejects records, in milliseconds.
pub const FULL_IN_MS: i32 = 10_002;

/// A field of a tiered partition in DescribeLogDirs, from its leader: the bytes in the object store, and those that
/// await their upload.
pub const REMOTE_BYTES: i32 = 10_000;
/// A field of a partition with recent traffic: the bytes per second that clients produce to and consume from this
/// replica.
pub const TRAFFIC: i32 = 10_001;

/// A field of the response to DescribeLogDirs: the wall clock of the broker, in milliseconds since the epoch.
pub const CLOCK: i32 = 10_000;

/// A field of OffsetFetch. With it, a request asks for the history of the group. In the response it has the last
/// rebalances, the newest first: each line has the time since then in milliseconds, a tab, and the reason.
pub const REBALANCES: i32 = 10_000;
/// A field of a partition in OffsetFetch: an earlier committed offset, and the time since its commit in milliseconds.
pub const EARLIER_COMMIT: i32 = 10_000;
/// A field of a partition in OffsetFetch: for how many milliseconds a stuck consumer has stood at the offset.
pub const STUCK_MS: i32 = 10_001;
/// A field of the response to OffsetFetch: the progress of the group in the last hour, the oldest sample first. Each
/// has its time in milliseconds since the epoch, the number of consumed records, and that of all records.
pub const PROGRESS: i32 = 10_001;

// The private calls, which are fields of DescribeCluster. The table in `src/api/private_calls.rs` has their types.

/// The request has the number of clients to list, the busiest first, and a 1 to omit other nodes. Each line
/// of the response has the requests, received and sent bytes of a second, the address, principal, client id and
/// software, with tabs between them.
pub const CLIENTS: i32 = 10_000;
/// The request has the name of a report, and the response its text. The field is absent if the name is unknown.
pub const REPORT: i32 = 10_001;
/// A report of the delays of requests. Each line has the cause, the mean delays of the last minute and the last hour in
/// milliseconds, and the partition or client that it affects most, with tabs between them. `-` stands for none.
pub const DELAYS: &str = "delays";
/// A report of all metrics, as Prometheus reads them.
pub const METRICS: &str = "metrics";
/// A report of the newest log lines.
pub const LOG: &str = "log";
/// A report of the problems that the client may see. Each line has `problem` or [`WARNING`], the problem, its
/// consequence, its remedy, its kind, and its subject and observation in JSON, with tabs between them.
pub const PROBLEMS: &str = "problems";
pub const WARNING: &str = "warning";
/// The most problems that this report lists. One more line counts the others, and has their worst severity.
pub const MAX_PROBLEMS: usize = 100;
/// Like [`PROBLEMS`], for the nodes that are only controllers. Any broker asks them.
pub const CONTROLLER_PROBLEMS: &str = "controller problems";
/// A report of the voters that the node cannot reach: `[1,3]`. It is `[]` if the node reaches a majority.
pub const SILENT_MAJORITY: &str = "silent majority";
/// A report of all replicas with damaged records that the client may see: `[["orders",3]]`.
pub const DAMAGE: &str = "damage";
/// A report of a fingerprint of `delegation.token.secret.key`. It is empty if the node has no key, and
/// absent if the client lacks Alter on the cluster.
pub const TOKEN_KEY: &str = "token key";
/// The request is empty, and the response has the id of the responding node.
pub const NODE_ID: i32 = 10_002;
/// Checks of stored data, in the messages of [`super::integrity`].
pub const INTEGRITY: i32 = 10_003;
/// The lists and charts of the console.
pub const ACTIVITY: i32 = 10_004;
/// `drave backup`, in the messages of [`super::backup`].
pub const BACKUP: i32 = 10_005;
/// A broker has another one take part in a backup, a restore or a mirror.
pub const BACKUP_STEP: i32 = 10_006;
/// A request for the balancer, or `null`. The response has the balancer's report.
pub const BALANCER: i32 = 10_007;
/// The balancer asks a broker for its disk space, and for the size and traffic of its replicas.
pub const BROKER_LOAD: i32 = 10_008;
/// `drave mirror`.
pub const MIRROR: i32 = 10_009;
/// A broker asks another one for the positions of the partitions that it leads in some topics.
pub const MIRROR_POSITIONS: i32 = 10_010;
/// A client's request to the built-in schema registry.
pub const SCHEMA_REQUEST: i32 = 10_011;
/// A broker forwards a change to the leader of `_schemas`.
pub const SCHEMA_CHANGE: i32 = 10_012;
/// A broker reads `_schemas` from its leader.
pub const SCHEMA_LOG: i32 = 10_013;
/// A broker reads a mirrored partition from its leader, to compare it with the source.
pub const MIRROR_RECORDS: i32 = 10_014;
/// A restore has the leader of a partition append backed-up records.
pub const RESTORE_RECORDS: i32 = 10_015;
/// Locks of a share group that belong to no session, in the messages of [`super::leases`].
pub const LEASES: i32 = 10_016;
/// The request has the name of a SCRAM user, and the response the secret with which that user signs SQS requests.
pub const SQS_SECRET: i32 = 10_017;
/// A broker has the partitions of a transaction synced, or asks a coordinator about its producers.
pub const TRANSACTION: i32 = 10_020;
/// The request has a JSON array: the numbers of an ACL operation and of a resource type, and a list of names. The
/// response tells for each name whether the client has that permission. Unlike an attempt, it logs no denial.
pub const PERMISSIONS: i32 = 10_021;
/// A backup has the coordinators hold back commits, and the leaders name their end offsets.
pub const BACKUP_INSTANT: i32 = 10_022;
/// Saves and restores the group of a deleted queue, in the messages of [`super::queues`].
pub const QUEUE: i32 = 10_023;
/// Lists and drops Iceberg tables, in the messages of [`super::tables`].
pub const TABLE: i32 = 10_024;
/// The work of an Iceberg table on its committer, and on the leaders of its partitions.
pub const TABLE_STEP: i32 = 10_025;

/// A field of ListGroups, without a value, which the response repeats. It then lists only the groups that can be
/// pruned, each with this field: the milliseconds since its last use, the number of its offsets, and 1 if it is
/// long-standing, or else 0. In DeleteGroups, it has the milliseconds for which the groups must have been unused. The
/// others get NON_EMPTY_GROUP.
pub const UNUSED: i32 = 10_000;

/// A field of a topic in CreateTopics. With it, a request restores the deleted topic of this name. The value is its id,
/// or empty if no other deleted topic has the name. Such a request asks for a validation only, so that Kafka
/// creates nothing. In the response, the field confirms the restore, and has the [`super::queues::SavedQueue`], if any.
pub const RESTORE: i32 = 10_000;
/// A field of a topic in CreateTopics, beside [`RESTORE`]: a newer topic of this name is deleted.
pub const REPLACE: i32 = 10_001;
/// A field of a topic in CreateTopics, or of a group in IncrementalAlterConfigs: a [`super::queues::PartClaim`] on that
/// topic, or on the group's dead-letter topic. Without the permissions for it, the field is ignored.
pub const OWNER: i32 = 10_002;

/// An empty field of the ShareAcknowledge that closes a session: the member has begun none of its locked records.
pub const UNSTARTED: i32 = 10_000;

/// A field of the response to CreateDelegationToken, which has no error message: the reason for a refusal.
pub const TOKEN_REFUSAL: i32 = 10_000;

/// A field of the response to DeleteAcls: a line for each copy of records that the deletion has stopped.
pub const STOPPED_COPIES: i32 = 10_000;

/// A field of a partition in the response to a ShareAcknowledge for a redrive: the numbers of records that were
/// changed, that are deleted, and that the group has not given up.
pub const REDRIVEN: i32 = 10_000;
/// A field of a partition in the response to ShareAcknowledge: the first unfinished offset, then the first and last
/// offset of each run of dead-lettered records that can return.
pub const GIVEN_UP: i32 = 10_001;
/// Likewise: the first offset, the last offset and the number of such records for each range in which they are not
/// listed one by one.
pub const GIVEN_UP_SPANS: i32 = 10_002;

/// A field of a group in DescribeShareGroupOffsets, empty in a request. In the response, each partition has it: the
/// numbers of redriven records below the log start offset, of waiting records with a failed delivery, and of
/// dead-lettered records that can return.
pub const SHARE_COUNTS: i32 = 10_000;
/// A field of a group in DescribeShareGroupOffsets, empty in a request. In the response, each partition has the numbers
/// of its `ShareOutcomes`, if any are stored.
pub const SHARE_OUTCOMES: i32 = 10_001;
/// Likewise. The response has the records that the group has given up, with the places of their dead letters, in the
/// form in which the share coordinator stores them.
pub const SHARE_GIVEN_UP: i32 = 10_002;
/// Likewise. The response has the group's `PortableProgress`. In a partition of AlterShareGroupOffsets, the field sets
/// the progress beyond the start offset.
pub const SHARE_PROGRESS: i32 = 10_003;
/// Accompanies [`SHARE_PROGRESS`] in a response: the first and last offset of each run of failed records whose dead
/// letters do not contain them.
pub const SHARE_RETAINED: i32 = 10_004;

/// A field of a DescribeConfigs request, without a value. The response omits the keys that a resource has not set.
pub const OWN_VALUES: i32 = 10_000;
/// A field of a topic or group in DescribeConfigs, empty in a request. The response has its stored principals in JSON.
pub const PRINCIPALS: i32 = 10_000;

/// An empty field of a partition in Produce: its batch discards or resends a record that a schedule has set aside.
pub const SET_ASIDE: i32 = 10_001;

/// A field of DeleteTopics: the topics cannot be restored.
pub const FINAL: i32 = 10_000;
/// A field of a topic in the response to such a request: backups keep its records, because the user may not erase them.
pub const KEPT_IN_BACKUPS: i32 = 10_000;

/// Splits a field into its line of JSON and the record batches behind it.
pub fn split_line(field: &Bytes) -> Option<(Bytes, Bytes)> {
    let len = field.iter().position(|byte| *byte == b'\n')?;
    Some((field.slice(..len), field.slice(len + 1..)))
}

pub fn encode_numbers(numbers: impl IntoIterator<Item = i64>) -> Bytes {
    numbers.into_iter().flat_map(i64::to_be_bytes).collect()
}

pub fn decode_numbers(bytes: &[u8]) -> impl Iterator<Item = i64> {
    bytes.as_chunks().0.iter().map(|number| i64::from_be_bytes(*number))
}
