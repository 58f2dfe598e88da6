//! The tools and the broker of Apache Kafka. They run from its `libs` directory: some tools have no script, and the
//! scripts omit the file connectors and write logs into the installation.

use super::java::java;
use super::local_cluster::LocalCluster;
use super::process::{Output, run};
use std::path::PathBuf;
use std::process::Command;

/// Main class of each tool.
const TOOLS: &[(&str, &str)] = &[
    ("connect-distributed", "org.apache.kafka.connect.cli.ConnectDistributed"),
    ("connect-mirror-maker", "org.apache.kafka.connect.mirror.MirrorMaker"),
    ("connect-standalone", "org.apache.kafka.connect.cli.ConnectStandalone"),
    ("kafka-acls", "org.apache.kafka.tools.AclCommand"),
    ("kafka-broker-api-versions", "org.apache.kafka.tools.BrokerApiVersionsCommand"),
    ("kafka-client-compatibility", "org.apache.kafka.tools.ClientCompatibilityTest"),
    ("kafka-cluster", "org.apache.kafka.tools.ClusterTool"),
    ("kafka-configs", "kafka.admin.ConfigCommand"),
    ("kafka-console-consumer", "org.apache.kafka.tools.consumer.ConsoleConsumer"),
    ("kafka-console-producer", "org.apache.kafka.tools.ConsoleProducer"),
    ("kafka-console-share-consumer", "org.apache.kafka.tools.consumer.ConsoleShareConsumer"),
    ("kafka-consumer-groups", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"),
    ("kafka-consumer-perf-test", "org.apache.kafka.tools.ConsumerPerformance"),
    ("kafka-delegation-tokens", "org.apache.kafka.tools.DelegationTokenCommand"),
    ("kafka-delete-records", "org.apache.kafka.tools.DeleteRecordsCommand"),
    ("kafka-dump-log", "org.apache.kafka.tools.DumpLogSegments"),
    ("kafka-e2e-latency", "org.apache.kafka.tools.EndToEndLatency"),
    ("kafka-features", "org.apache.kafka.tools.FeatureCommand"),
    ("kafka-get-offsets", "org.apache.kafka.tools.GetOffsetShell"),
    ("kafka-groups", "org.apache.kafka.tools.GroupsCommand"),
    ("kafka-leader-election", "org.apache.kafka.tools.LeaderElectionCommand"),
    ("kafka-log-compaction-tester", "org.apache.kafka.tools.LogCompactionTester"),
    ("kafka-log-dirs", "org.apache.kafka.tools.LogDirsCommand"),
    ("kafka-metadata-quorum", "org.apache.kafka.tools.MetadataQuorumCommand"),
    ("kafka-producer-perf-test", "org.apache.kafka.tools.ProducerPerformance"),
    ("kafka-reassign-partitions", "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"),
    ("kafka-server-start", "kafka.Kafka"),
    ("kafka-share-groups", "org.apache.kafka.tools.consumer.group.ShareGroupCommand"),
    ("kafka-storage", "kafka.tools.StorageTool"),
    ("kafka-streams-groups", "org.apache.kafka.tools.streams.StreamsGroupCommand"),
    ("kafka-topics", "org.apache.kafka.tools.TopicCommand"),
    ("kafka-transactional-message-copier", "org.apache.kafka.tools.TransactionalMessageCopier"),
    ("kafka-transactions", "org.apache.kafka.tools.TransactionsCommand"),
    ("kafka-verifiable-consumer", "org.apache.kafka.tools.VerifiableConsumer"),
    ("kafka-verifiable-producer", "org.apache.kafka.tools.VerifiableProducer"),
];

/// Directory of Apache Kafka.
pub fn kafka_home() -> PathBuf {
    let home =
        std::env::var_os("DRAVE_KAFKA_HOME").map(PathBuf::from).filter(|home| home.join("libs").is_dir());
    home.expect("this test needs Apache Kafka: set DRAVE_KAFKA_HOME to an unpacked release")
}

pub(super) fn main_class(name: &str) -> &'static str {
    TOOLS.iter().find(|(tool, _)| *tool == name).unwrap_or_else(|| panic!("unknown tool: {name}")).1
}

/// Runs one of Kafka's tools in a JVM of its own.
pub fn tool(name: &str, args: &[&str], stdin: &str) -> Output {
    run(tool_command(name).args(args), stdin.as_bytes())
}

/// One of Kafka's tools, named like its script without `.sh`.
pub fn tool_command(name: &str) -> Command {
    let is_server = name == "kafka-server-start" || name.starts_with("connect-");
    let mut command = java();
    command.args(is_server.then_some("-Dlog.level=INFO")).arg(main_class(name));
    command
}

/// One broker of Apache Kafka. Killed when dropped.
pub struct LocalKafka(LocalCluster);

impl LocalKafka {
    pub fn start() -> LocalKafka {
        LocalKafka::start_with(&[])
    }

    pub fn start_with(settings: &[(&'static str, &str)]) -> LocalKafka {
        LocalKafka::start_at(|_| settings.iter().map(|(key, value)| (*key, (*value).to_owned())).collect())
    }

    /// Starts with the keys for its first port. The next one is free for another listener.
    pub fn start_at(settings: impl Fn(u16) -> Vec<(&'static str, String)>) -> LocalKafka {
        LocalKafka::with_variables(&[], settings)
    }

    pub fn with_variables(
        variables: &[(&'static str, String)],
        settings: impl Fn(u16) -> Vec<(&'static str, String)>,
    ) -> LocalKafka {
        let lines = |port| settings(port).iter().map(|(key, value)| format!("{key}={value}\n")).collect();
        LocalKafka(LocalCluster::single(None, variables, lines))
    }

    /// Stops it cleanly. Its log directory stays until this is dropped.
    pub fn stop(&mut self) {
        self.0.stop(1);
    }

    /// Kills it if it runs, and starts it again.
    pub fn restart(&mut self) {
        self.0.restart(1);
    }

    /// The log of its last start.
    pub fn log(&self) -> String {
        self.0.log(1)
    }

    pub fn data(&self) -> PathBuf {
        self.0.data(1)
    }

    pub fn port(&self) -> u16 {
        self.0.port(1)
    }

    pub fn address(&self) -> String {
        self.0.address(1)
    }
}
