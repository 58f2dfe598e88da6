//! Size and configuration of a simulated cluster.

use crate::client::PORT;
use crate::client::access::{CLIENT, GUEST, INTRUDER, NODE};
use crate::client::sqs::SQS_PORT;
use crate::nemesis::MAX_CLOCK_ERROR;
use crate::net::{Machine, address};
use config::{Args, Loaded, load};
use storage::disk::fault::Rng;

/// Port of the controller listener.
pub const CONTROLLER_PORT: u16 = 9093;
/// Log directories. The first one also holds the metadata.
pub const DIR: &str = "/one";
pub const OTHER_DIR: &str = "/two";
pub const METADATA_DIR: &str = "/one/drave-metadata";
/// Replication factor and `min.insync.replicas` of all topics.
pub const REPLICAS: usize = 3;
pub const MIN_ISR: usize = 2;
/// All other nodes are brokers only.
pub const CONTROLLERS: [i32; 3] = [1, 2, 3];
/// The time for which a member of a share group locks a record, ms: the shortest one that brokers accept. Some locks
/// then end while their acknowledgements wait for a new coordinator.
pub const RECORD_LOCK_MS: u64 = 1_000;
/// The number of deliveries after which a share group gives up a record.
pub const DELIVERY_LIMIT: i16 = 5;
/// A setting with which followers use Fetch instead of replication streams.
pub const WITHOUT_STREAMS: (&str, &str) =
    ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector");
/// A setting for a cluster whose first three nodes lack the broker role.
pub const ONLY_CONTROLLERS: (&str, &str) = ("process.roles", "controller");
/// A setting with which each node has an SQS listener, at its own address.
pub const WITH_SQS: (&str, &str) = ("drave.sqs.listeners", "");
pub const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

#[derive(Clone, Debug)]
pub struct Setup {
    pub nodes: usize,
    /// The first so many nodes are controllers too.
    pub voters: usize,
    /// The id of the first node.
    pub first: Machine,
    /// The nodes are in so many racks in turn, or in none.
    pub racks: usize,
    /// Records are synced before they are acknowledged, which is the default. Otherwise topics have write caching.
    pub syncs: bool,
    /// The operator removes live voters. Otherwise controllers may lose their directories.
    pub takes_votes: bool,
    /// Nodes and clients log in, and ACLs decide what they may do.
    pub is_secured: bool,
    pub has_consumer_groups: bool,
    pub has_transactions: bool,
    /// A share group and a streams group read a topic.
    pub has_share_group: bool,
    /// The share group has a topic for dead letters.
    pub has_dead_letters: bool,
    /// Clients use a schedule topic. The most by which a clock is off, ms.
    pub reminders: Option<i64>,
    /// A topic keeps each record until a group has finished it, and has a limit.
    pub has_queue: bool,
    /// See [`crate::machine::Hardware::limit_memory`].
    pub has_little_memory: bool,
    /// Broker settings that replace the usual ones.
    pub overrides: Vec<(&'static str, &'static str)>,
}

impl Setup {
    pub fn draw(rng: &mut Rng) -> Setup {
        let nodes = [3, 3, 3, 4, 5][rng.below(5)];
        let syncs = rng.one_in(2);
        let takes_votes = rng.one_in(2);
        // The faults of a seed do not depend on the rest.
        let mut rng = rng.clone();
        let is_secured = rng.one_in(3);
        let has_share_group = rng.one_in(2);
        let has_dead_letters = has_share_group && rng.one_in(2);
        let reminders = rng.one_in(2).then_some(MAX_CLOCK_ERROR);
        let has_queue = rng.one_in(2);
        Setup {
            nodes,
            voters: CONTROLLERS.len(),
            first: 1,
            racks: 0,
            syncs,
            takes_votes,
            is_secured,
            has_consumer_groups: true,
            has_transactions: true,
            has_share_group,
            has_dead_letters,
            reminders,
            has_queue,
            has_little_memory: rng.one_in(2),
            overrides: vec![],
        }
    }

    /// A cluster without logins, share groups, schedules and queues, whose voters stay.
    pub fn plain(nodes: usize, syncs: bool) -> Setup {
        Setup {
            nodes,
            voters: CONTROLLERS.len(),
            first: 1,
            racks: 0,
            syncs,
            takes_votes: false,
            is_secured: false,
            has_consumer_groups: true,
            has_transactions: true,
            has_share_group: false,
            has_dead_letters: false,
            reminders: None,
            has_queue: false,
            has_little_memory: false,
            overrides: vec![],
        }
    }

    pub fn machines(&self) -> impl Iterator<Item = Machine> + use<> {
        self.first..self.first + self.nodes as Machine
    }

    pub fn brokers(&self) -> impl Iterator<Item = Machine> + use<> {
        self.machines().skip(if self.overrides.contains(&ONLY_CONTROLLERS) { CONTROLLERS.len() } else { 0 })
    }

    /// Configuration of a node. Nodes beyond the voters are brokers only.
    pub fn node(&self, id: Machine) -> Loaded {
        let voters: Vec<String> = self
            .machines()
            .take(self.voters)
            .map(|id| format!("{id}@{}", address(id, CONTROLLER_PORT)))
            .collect();
        let client = format!("PLAINTEXT://{}", address(id, PORT));
        let controller = format!("CONTROLLER://{}", address(id, CONTROLLER_PORT));
        let (roles, listeners) = match usize::from(id - self.first) < self.voters {
            true if self.overrides.contains(&ONLY_CONTROLLERS) => ("controller", controller),
            true => ("broker,controller", format!("{client},{controller}")),
            false => ("broker", client),
        };
        let protocol = if self.is_secured { "SASL_PLAINTEXT" } else { "PLAINTEXT" };
        let mut overrides = vec![
            ("node.id", id.to_string()),
            ("process.roles", roles.to_owned()),
            ("listeners", listeners),
            ("listener.security.protocol.map", format!("PLAINTEXT:{protocol},CONTROLLER:{protocol}")),
            ("inter.broker.listener.name", "PLAINTEXT".to_owned()),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("controller.quorum.voters", voters.join(",")),
            ("log.dirs", [DIR, OTHER_DIR].join(",")),
            ("default.replication.factor", REPLICAS.to_string()),
            ("min.insync.replicas", MIN_ISR.to_string()),
            ("offsets.topic.replication.factor", REPLICAS.to_string()),
            ("offsets.topic.num.partitions", "2".to_owned()),
            ("transaction.state.log.replication.factor", REPLICAS.to_string()),
            ("transaction.state.log.num.partitions", "2".to_owned()),
            ("group.initial.rebalance.delay.ms", "300".to_owned()),
            ("log.roll.ms", "2000".to_owned()),
            ("log.cleaner.backoff.ms", "500".to_owned()),
            ("log.index.interval.bytes", "512".to_owned()),
            ("queued.max.request.bytes", (128 << 20).to_string()),
            ("auto.create.topics.enable", "false".to_owned()),
            ("log.segment.delete.delay.ms", "2000".to_owned()),
        ];
        overrides
            .extend(usize::from(id).checked_rem(self.racks).map(|rack| ("broker.rack", rack.to_string())));
        if !self.syncs {
            overrides.push(("drave.write.caching", "true".to_owned()));
        }
        if self.is_secured {
            overrides.extend(security());
        }
        if self.has_share_group {
            overrides.extend(share_groups());
        }
        if self.overrides.contains(&WITH_SQS) {
            overrides.push((WITH_SQS.0, address(id, SQS_PORT).to_string()));
        }
        let own = self.overrides.iter().filter(|setting| ![ONLY_CONTROLLERS, WITH_SQS].contains(*setting));
        overrides.extend(own.map(|(key, value)| (*key, (*value).to_owned())));
        let overrides = overrides.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        load(&Args { overrides, ..Args::default() }, []).expect("a configuration")
    }
}

/// Logins with PLAIN on all listeners, and ACLs.
fn security() -> [(&'static str, String); 7] {
    let users: String =
        [NODE, CLIENT, INTRUDER, GUEST].map(|user| format!(r#" user_{user}="{user}""#)).concat();
    let jaas = format!(r#"{PLAIN_MODULE} required username="{NODE}" password="{NODE}"{users};"#);
    [
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256".to_owned()),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN".to_owned()),
        ("sasl.mechanism.controller.protocol", "PLAIN".to_owned()),
        ("listener.name.plaintext.plain.sasl.jaas.config", jaas.clone()),
        ("listener.name.controller.plain.sasl.jaas.config", jaas),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned()),
        ("super.users", format!("User:{NODE};User:{CLIENT}")),
    ]
}

/// Short timeouts for share groups and streams groups.
fn share_groups() -> [(&'static str, String); 10] {
    let session_timeout = "6000";
    [
        ("share.coordinator.state.topic.replication.factor", REPLICAS.to_string()),
        ("share.coordinator.state.topic.num.partitions", "2".to_owned()),
        ("group.share.min.session.timeout.ms", session_timeout.to_owned()),
        ("group.share.session.timeout.ms", session_timeout.to_owned()),
        ("group.share.min.record.lock.duration.ms", RECORD_LOCK_MS.to_string()),
        ("group.share.record.lock.duration.ms", RECORD_LOCK_MS.to_string()),
        ("group.share.delivery.count.limit", DELIVERY_LIMIT.to_string()),
        ("group.streams.min.session.timeout.ms", session_timeout.to_owned()),
        ("group.streams.session.timeout.ms", session_timeout.to_owned()),
        ("group.streams.initial.rebalance.delay.ms", "300".to_owned()),
    ]
}
