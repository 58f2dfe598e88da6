//! Settings for tiered storage (KIP-405).

use super::settings;
use crate::Secret;
use crate::key::{Key, flag, long, password, text};
use crate::memory::MIN_REMOTE_BUFFER_BYTES;
use std::time::Duration;

settings! {
    /// The object store of the cluster.
    pub struct RemoteStorageSettings {
        /// The object store for tiered topics and backups: s3://bucket/prefix, gs://bucket/prefix,
        /// az://container/prefix or file:///directory. Must be the same on all nodes.
        url: Option<String> = text("drave.remote.storage.url"),
        /// Comma-separated name=value pairs for the object store client, such as endpoint, region, access_key_id and
        /// secret_access_key. They take precedence over environment variables.
        options: Option<Secret> = password("drave.remote.storage.options"),
        /// Whether credentials for the object store may come from the cloud's instance metadata service.
        uses_instance_credentials: bool = flag("drave.remote.storage.instance.credentials.enable").default("false"),
        /// The memory for transfers: half for uploads, and half for downloads and their cache.
        /// The default shrinks to a quarter of the available memory.
        buffer_bytes: usize = long("drave.remote.storage.buffer.bytes").default("536870912").at_least(MIN_REMOTE_BUFFER_BYTES as i64),
        /// How long a deleted segment remains in the object store.
        delete_delay: Duration = long("drave.remote.storage.delete.delay.ms").default("3600000").at_least(0),
        /// The rate at which each broker may upload records to the object store.
        copy_bytes_per_second: i64 = long("remote.log.manager.copy.max.bytes.per.second")
            .default("9223372036854775807")
            .at_least(1)
            .cluster_wide(),
        /// The rate at which each broker may download records from the object store for clients.
        fetch_bytes_per_second: i64 = long("remote.log.manager.fetch.max.bytes.per.second")
            .default("9223372036854775807")
            .at_least(1)
            .cluster_wide(),
        /// How often each tiered partition checks for segments to upload or delete.
        task_interval: Duration = long("remote.log.manager.task.interval.ms").default("30000").at_least(1),
        /// Whether new topics are created with remote.storage.enable=true unless they set it.
        tiers_new_topics: bool = flag("drave.remote.storage.new.topics.enable").default("false"),
        /// Whether backups contain the records of all topics, or only those of tiered ones. An upgrade sets it
        /// to false in a cluster that has used its object store below drave.version 8.
        backs_up_all_topics: bool = flag("drave.backup.all.topics.enable").default("true").cluster_wide(),
        /// How often the cluster is backed up to the object store, which bounds the age of the records that are only on
        /// disk. 0 disables periodic backups.
        backup_interval: Duration = long("drave.backup.interval.ms").default("300000").at_least(0),
        /// How long hourly and manual backups remain, with their records, even if those are deleted from their topics;
        /// -1 means no limit. -2 keeps hourly backups for a day, and daily and manual ones for a week. An upgraded
        /// cluster keeps its earlier default until it sets drave.backup.all.topics.enable=true.
        backup_retention: Option<Duration> = long("drave.backup.retention.ms")
            .default("-2")
            .at_least(-2)
            .cluster_wide(),
        /// A random text of at least 32 characters with which backups encrypt SCRAM credentials and passwords. Without
        /// it, backups omit them. Must be the same on all brokers.
        backup_key: Option<Secret> = password("drave.backup.encryption.key"),
    }
}

impl RemoteStorageSettings {
    /// Whether backups contain the records of untiered topics.
    pub fn stores_all_topics(&self) -> bool {
        self.url.is_some() && self.backs_up_all_topics
    }
}
