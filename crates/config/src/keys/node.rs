//! The identity of a node, its listeners and directories, and the defaults of topic keys without the prefix `log.`.

use crate::key::{Key, flag, int, list, text};

pub(super) const KEYS: &[Key] = &[
    int("node.id").default("1").at_least(0).doc("The id of this node in the cluster."),
    int("broker.id").default("-1").doc("The legacy name for node.id. If both are set, they must be equal."),
    list("process.roles")
        .default("broker,controller")
        .one_of(&["broker", "controller"])
        .doc("The roles of this node: broker, controller or both."),
    text("broker.rack")
        .doc("This broker's rack, for rack awareness. It is reported to clients in metadata responses."),
    list("config.providers")
        .default("")
        .doc("The names of the configuration providers that resolve externally stored values at startup."),
    list("listeners").default("PLAINTEXT://localhost:9092").doc(
        "The addresses on which this node listens, as NAME://host:port; an empty host means all interfaces.",
    ),
    list("advertised.listeners")
        .doc("Where clients and other brokers are told to connect. Defaults to the value of listeners."),
    text("listener.security.protocol.map")
        .default("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT")
        .doc("Maps each listener name to a security protocol: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL."),
    list("controller.listener.names")
        .default("")
        .doc("The names of the controller listeners, which are not advertised to clients."),
    text("inter.broker.listener.name").doc("The name of the listener for inter-broker traffic."),
    text("security.inter.broker.protocol")
        .default("PLAINTEXT")
        .one_of(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"])
        .doc("Selects the inter-broker listener, if that listener is named after its security protocol."),
    int("broker.heartbeat.interval.ms").default("100").doc(
        "The interval between a broker's heartbeats to the controller. The default is lowered if \
             broker.session.timeout.ms is short.",
    ),
    int("broker.session.timeout.ms").default("350").doc(
        "How long a broker can go without a heartbeat before the controller fences it. The default is \
             raised to at least four heartbeat intervals if broker.heartbeat.interval.ms is set.",
    ),
    list("cordoned.log.dirs").default("").per_broker().doc(
        "The log directories that receive no new replicas, written as in log.dirs, or * for all of them. \
         Their existing replicas stay.",
    ),
    list("log.dir").default("drave-data").doc(
        "The log directory used if log.dirs is not set. A relative path is resolved against the working \
             directory.",
    ),
    list("log.dirs").doc(
        "The log directories, which store the data. A new partition is placed in the directory with the \
         fewest partitions.",
    ),
    text("metadata.log.dir").doc("The directory for the metadata log. Defaults to the first log directory."),
    int("min.insync.replicas").at_least(1).cluster_wide().doc(
        "A write with acks=all is refused if the partition has fewer in-sync replicas (ISR) than this. \
             If not set, it is 2 for a partition with three or more replicas, and otherwise 1. \
             The first controller's value becomes the cluster's dynamic default, which overrides all \
             configuration files; drave status warns if a broker's file differs.",
    ),
    flag("unclean.leader.election.enable").default("false").cluster_wide().doc(
        "Whether an out-of-sync replica can be elected leader when no other replica is eligible. This \
             can lose records.",
    ),
    int("message.max.bytes")
        .default("1048588")
        .at_least(0)
        .cluster_wide()
        .doc("The maximum size of a record batch, after compression."),
    text("compression.type")
        .default("producer")
        .one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])
        .cluster_wide()
        .doc(
            "The compression codec for stored batches. The value producer retains the codec that the \
             producer used.",
        ),
    int("compression.gzip.level")
        .default("-1")
        .gzip_level()
        .cluster_wide()
        .doc("The level for broker-side gzip compression; -1 selects gzip's default."),
    int("compression.lz4.level")
        .default("9")
        .between(1, 17)
        .cluster_wide()
        .doc("The level for broker-side lz4 compression."),
    int("compression.zstd.level")
        .default("3")
        .between(-131_072, 22)
        .cluster_wide()
        .doc("The level for broker-side zstd compression."),
];
