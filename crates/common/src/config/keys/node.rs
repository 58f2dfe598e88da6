//! The identity of a node, its listeners and directories, and the defaults of topic keys without the prefix `log.`.

use crate::config::key::{Key, flag, int, list, text};

pub(super) const KEYS: &[Key] = &[
    int("node.id").default("1").at_least(0).doc("The id of this node in the cluster."),
    int("broker.id").default("-1").doc("The older name of node.id; if both are set, they must be equal."),
    list("process.roles")
        .default("broker,controller")
        .one_of(&["broker", "controller"])
        .doc("The roles of this node: broker, controller or both."),
    text("broker.rack").doc("The rack of this broker, which clients see in metadata."),
    list("config.providers")
        .default("")
        .doc("The names of providers of values that are stored elsewhere, which are read at the start."),
    list("listeners")
        .default("PLAINTEXT://localhost:9092")
        .doc("The addresses on which this node listens, as NAME://host:port; an empty host means all interfaces."),
    list("advertised.listeners")
        .doc("The addresses that clients and other brokers receive; if not set, those of listeners."),
    text("listener.security.protocol.map")
        .default("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT")
        .doc("The security protocol of each listener name: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL."),
    list("controller.listener.names")
        .default("")
        .doc("The names of the listeners that controllers use; clients do not receive their addresses."),
    text("inter.broker.listener.name").doc("The name of the listener that brokers use among themselves."),
    text("security.inter.broker.protocol")
        .default("PLAINTEXT")
        .one_of(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"])
        .doc("The name of the listener that brokers use among themselves, if it is that of a security protocol."),
    int("broker.heartbeat.interval.ms")
        .default("100")
        .doc("The time between two heartbeats of a broker to the controller; if not set, less for a short session timeout."),
    int("broker.session.timeout.ms")
        .default("350")
        .doc("The time without a heartbeat after which the controller fences a broker; if not set, at least four heartbeat intervals."),
    list("log.dir")
        .default("drave-data")
        .doc("The data directory if log.dirs is not set; a relative path starts at the working directory."),
    list("log.dirs").doc("The data directories; a new partition goes to the one with the fewest partitions."),
    text("metadata.log.dir").doc("The directory of the metadata log; if not set, the first data directory."),
    int("min.insync.replicas")
        .default("1")
        .at_least(1)
        .cluster_wide()
        .doc("The number of in-sync replicas that a write with acks=all needs; a broker reads it from the file only when the cluster is formed."),
    flag("unclean.leader.election.enable")
        .default("false")
        .cluster_wide()
        .doc("Whether a replica that is not in sync may become leader if no other can, which can lose records."),
    int("message.max.bytes")
        .default("1048588")
        .at_least(0)
        .cluster_wide()
        .doc("The largest record batch that is accepted, after compression."),
    text("compression.type")
        .default("producer")
        .one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])
        .cluster_wide()
        .doc("The codec in which batches are stored; with producer they keep the codec of the producer."),
    int("compression.gzip.level")
        .default("-1")
        .gzip_level()
        .cluster_wide()
        .doc("The level at which the broker compresses with gzip; -1 is the default of gzip."),
    int("compression.lz4.level")
        .default("9")
        .between(1, 17)
        .cluster_wide()
        .doc("The level at which the broker compresses with lz4."),
    int("compression.zstd.level")
        .default("3")
        .between(-131_072, 22)
        .cluster_wide()
        .doc("The level at which the broker compresses with zstd."),
    flag("unstable.feature.versions.enable")
        .default("false")
        .internal()
        .doc("Whether the node supports feature levels that are not complete yet."),
];
