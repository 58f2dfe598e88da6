//! Tests of the typed configuration.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use clap::Parser;

use crate::{
    Args, AutoOffsetReset, BrokerConfig, CompressionType, GroupDeadLetters, HostEnvironment, Layers,
    Listener, MessageTimestampType, TopicConfig,
};
use crate::{Overrides, load};

type Pairs<'a> = &'a [(&'a str, &'a str)];

fn overrides(pairs: Pairs<'_>) -> Overrides {
    pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
}

fn broker(pairs: Pairs<'_>) -> BrokerConfig {
    let host_environment = HostEnvironment { host_name: "host".into(), working_dir: "/cwd".into() };
    BrokerConfig::new(Layers { fixed: overrides(pairs), ..Layers::default() }, host_environment).unwrap()
}

fn show(listeners: &[Listener]) -> String {
    listeners
        .iter()
        .map(|listener| format!("{}={}", listener.name, listener.address))
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn listeners_and_advertised_listeners() {
    const CONTROLLER: (&str, &str) = ("controller.listener.names", "CONTROLLER");
    let cases: &[(Pairs<'_>, &str, &str, &str)] = &[
        (&[], "PLAINTEXT=localhost:9092", "PLAINTEXT=localhost:9092", "PLAINTEXT"),
        (&[("listeners", "PLAINTEXT://:9092")], "PLAINTEXT=:9092", "PLAINTEXT=host:9092", "PLAINTEXT"),
        (&[("listeners", "plaintext://[::]:0")], "PLAINTEXT=[::]:0", "PLAINTEXT=host:0", "PLAINTEXT"),
        (&[("advertised.listeners", "PLAINTEXT://a.b:1")], "PLAINTEXT=:9092", "PLAINTEXT=a.b:1", "PLAINTEXT"),
        (
            &[CONTROLLER, ("listeners", "CONTROLLER://:9093,PLAINTEXT://[::1]:9092")],
            "CONTROLLER=:9093 PLAINTEXT=[::1]:9092",
            "PLAINTEXT=[::1]:9092",
            "PLAINTEXT",
        ),
        (
            &[
                CONTROLLER,
                ("listeners", "IN://:1,OUT://:2,CONTROLLER://:3"),
                ("advertised.listeners", "IN://a:1,OUT://b:2,CONTROLLER://c:3"),
                ("listener.security.protocol.map", "IN:PLAINTEXT,OUT:PLAINTEXT,CONTROLLER:PLAINTEXT"),
                ("inter.broker.listener.name", "out"),
            ],
            "IN=:1 OUT=:2 CONTROLLER=:3",
            "IN=a:1 OUT=b:2",
            "OUT",
        ),
    ];
    for (settings, bound, advertised, inter_broker) in cases {
        let config = broker(settings);
        assert_eq!(show(&config.listeners), *bound);
        assert_eq!(show(&config.advertised_listeners), *advertised);
        assert_eq!(config.inter_broker_listener_name, *inter_broker);
    }
}

#[test]
fn directories_are_absolute() {
    let cases: &[(Pairs<'_>, &[&str], &str)] = &[
        (&[], &["/cwd/drave-data"], "/cwd/drave-data"),
        (&[("log.dir", "a")], &["/cwd/a"], "/cwd/a"),
        (&[("log.dir", "a"), ("log.dirs", "/b, c"), ("metadata.log.dir", "m")], &["/b", "/cwd/c"], "/cwd/m"),
    ];
    for (settings, dirs, metadata) in cases {
        let config = broker(settings);
        assert_eq!(config.log_dirs, dirs.iter().map(PathBuf::from).collect::<Vec<_>>());
        assert_eq!(config.metadata_log_dir, PathBuf::from(metadata));
    }
}

#[test]
fn the_default_replication_factor_is_limited_by_the_number_of_brokers() {
    let chosen = broker(&[("offsets.topic.replication.factor", "3")]);
    let not = broker(&[]);
    let factor =
        |config: &BrokerConfig, brokers| config.offsets.topic_replication_factor.with_brokers(brokers);
    assert_eq!([0, 1, 2, 3, 9].map(|brokers| factor(&not, brokers)), [1, 1, 2, 3, 3]);
    assert_eq!([1, 3, 9].map(|brokers| factor(&chosen, brokers)), [3, 3, 3]);
}

#[test]
fn lists_are_parsed() {
    let config = broker(&[
        ("node.id", "2"),
        ("controller.quorum.voters", "1@a:1, 2@[::1]:2"),
        ("controller.quorum.bootstrap.servers", "a:1,b:2"),
        ("max.connections.per.ip.overrides", "10.0.0.1:5, ::1:6"),
    ]);
    let voters: Vec<_> = config.controllers.voters.iter().map(|v| (v.id.0, v.address.to_string())).collect();
    assert_eq!(voters, [(1, "a:1".into()), (2, "[::1]:2".into())]);
    assert_eq!(config.controllers.bootstrap_servers.len(), 2);
    let limits: Vec<_> = config.sockets.max_connections_per_ip_overrides.into_iter().collect();
    assert_eq!(limits, [("10.0.0.1".into(), 5), ("::1".into(), 6)]);
}

#[test]
fn topics_set_codec_and_timestamp_type() {
    let config = broker(&[]);
    let codec =
        |name| TopicConfig::resolve(&config, &overrides(&[("compression.type", name)])).compression.codec;
    use CompressionType::{Gzip, Lz4, Producer, Snappy, Uncompressed, Zstd};
    let names = ["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"];
    assert_eq!(names.map(codec), [Producer, Uncompressed, Gzip, Snappy, Lz4, Zstd]);
    let topic = TopicConfig::resolve(
        &config,
        &overrides(&[
            ("cleanup.policy", "compact"),
            ("message.timestamp.type", "LogAppendTime"),
            ("segment.bytes", "2000000"),
            ("internal.segment.bytes", "1000"),
        ]),
    );
    assert_eq!(
        (topic.cleanup.compact, topic.cleanup.delete, topic.internal_segment_bytes),
        (true, false, Some(1000))
    );
    assert_eq!(topic.message_timestamp_type, MessageTimestampType::LogAppendTime);
}

#[test]
fn settings_are_resolved_again_only_when_a_dynamic_value_changes() {
    let (fixed, none, set) = (broker(&[]), overrides(&[]), overrides(&[("fetch.max.bytes", "6000")]));
    for (all, own) in [(&none, &none), (&set, &none), (&none, &none), (&none, &set)] {
        let [first, second] = [(); 2].map(|()| fixed.shared_with_dynamic(all, own).unwrap());
        assert_eq!(*first, fixed.with_dynamic(all, own).unwrap());
        assert!(std::sync::Arc::ptr_eq(&first, &second));
    }
}

#[test]
fn dynamic_settings_take_precedence() {
    let fixed = broker(&[("fetch.max.bytes", "5000")]);
    let changed = fixed.with_dynamic(&overrides(&[("fetch.max.bytes", "6000")]), &overrides(&[])).unwrap();
    let own = changed
        .with_dynamic(&overrides(&[("fetch.max.bytes", "6000")]), &overrides(&[("fetch.max.bytes", "7000")]));
    assert_eq!((changed.fetch.max_bytes, own.unwrap().fetch.max_bytes), (6000, 7000));
    assert_eq!(changed.with_dynamic(&overrides(&[]), &overrides(&[])).unwrap(), fixed);
}

#[test]
fn a_session_lasts_for_several_heartbeats() {
    let interval = "broker.heartbeat.interval.ms";
    let session = "broker.session.timeout.ms";
    let cases: &[(Pairs<'_>, (i32, i32))] = &[
        (&[], (100, 350)),
        (&[(interval, "50")], (50, 350)),
        (&[(interval, "2000")], (2_000, 8_000)),
        (&[(session, "9000")], (100, 9_000)),
        (&[(session, "200")], (50, 200)),
        (&[(interval, "2000"), (session, "3000")], (2_000, 3_000)),
    ];
    for (settings, expected) in cases {
        let config = broker(settings);
        assert_eq!((config.heartbeats.interval_ms, config.heartbeats.session_timeout_ms), *expected);
    }
}

#[test]
fn a_brokers_own_throttle_replaces_the_default() {
    let rates = |config: &BrokerConfig| {
        let rates = &config.throttled_rates;
        [rates.leader, rates.follower, rates.log_dir_moves]
    };
    let all = overrides(&[
        ("leader.replication.throttled.rate", "10"),
        ("follower.replication.throttled.rate", "20"),
        ("replica.alter.log.dirs.io.max.bytes.per.second", "30"),
    ]);
    let own = overrides(&[("follower.replication.throttled.rate", "5")]);
    let fixed = broker(&[]);
    assert_eq!(rates(&fixed), [i64::MAX; 3]);
    assert_eq!(rates(&fixed.with_dynamic(&all, &overrides(&[])).unwrap()), [10, 20, 30]);
    assert_eq!(rates(&fixed.with_dynamic(&all, &own).unwrap()), [10, 5, 30]);
}

#[test]
fn a_share_group_has_its_own_settings_within_the_limits_of_the_broker() {
    let defaults =
        broker(&[("group.share.max.delivery.count.limit", "6"), ("group.share.delivery.count.limit", "4")]);
    let group = defaults.share_groups.of(None, crate::ShareDefaults::Kafka);
    assert_eq!((group.delivery_count_limit, group.record_lock_limit), (4, 2_000));
    assert_eq!(group.record_lock_duration.as_secs(), 30);
    assert_eq!(group.auto_offset_reset, AutoOffsetReset::Latest);
    assert!(group.can_renew_locks && !group.reads_committed && !group.has_dead_letter_topic);
    assert_eq!((group.backoff.as_millis(), group.max_backoff.as_secs()), (0, 3_600));
    assert_eq!(group.time_to_live, None);
    assert!(group.breaker_pause.is_zero() && group.priorities.is_none() && group.filter.is_none());
    let own = overrides(&[
        // Set when the limit was higher.
        ("share.delivery.count.limit", "9"),
        ("share.partition.max.record.locks", " 300 "),
        ("share.record.lock.duration.ms", "20000"),
        ("share.auto.offset.reset", "EARLIEST"),
        ("share.isolation.level", "read_committed"),
        ("share.renew.acknowledge.enable", "FALSE"),
        ("drave.share.backoff.ms", "1500"),
        ("drave.share.ttl.ms", "2500"),
        ("drave.share.breaker.ms", "100"),
        ("drave.share.priority", "urgent: 2, normal:1"),
    ]);
    let group = defaults.share_groups.of(Some(&own), crate::ShareDefaults::Kafka);
    assert_eq!((group.delivery_count_limit, group.record_lock_limit), (6, 300));
    assert_eq!(group.record_lock_duration.as_secs(), 20);
    assert_eq!(group.auto_offset_reset, AutoOffsetReset::Earliest);
    assert!(!group.can_renew_locks && group.reads_committed);
    assert_eq!((group.backoff.as_millis(), group.time_to_live.unwrap().as_millis()), (1_500, 2_500));
    let priorities = group.priorities.unwrap();
    assert_eq!(["urgent", "normal", "other"].map(|topic| priorities.weight(topic)), [Some(2), Some(1), None]);
    assert_eq!(group.breaker_pause.as_millis(), 100);
}

#[test]
fn a_share_group_names_the_topic_for_its_dead_letters() {
    let defaults = broker(&[]);
    let topic = "errors.deadletterqueue.topic.name";
    let copy = "errors.deadletterqueue.copy.record.enable";
    let letters = |copies_records| Some(GroupDeadLetters { topic: "dlq.jobs".into(), copies_records });
    let cases: &[(Pairs<'_>, Option<GroupDeadLetters>)] = &[
        (&[], None),
        (&[(topic, " "), (copy, "true")], None),
        (&[(topic, " dlq.jobs ")], letters(None)),
        (&[(topic, "dlq.jobs"), (copy, "TRUE")], letters(Some(true))),
        (&[(topic, "dlq.jobs"), (copy, "false")], letters(Some(false))),
    ];
    for (settings, expected) in cases {
        let own = overrides(settings);
        assert_eq!(GroupDeadLetters::of(Some(&own)), *expected);
        assert_eq!(
            defaults.share_groups.of(Some(&own), crate::ShareDefaults::Kafka).has_dead_letter_topic,
            expected.is_some()
        );
    }
    let changed = overrides(&[
        ("errors.deadletterqueue.topic.name.prefix", ""),
        ("errors.deadletterqueue.auto.create.topics.enable", "true"),
    ]);
    let changed = defaults.with_dynamic(&changed, &overrides(&[])).unwrap().dead_letter_topics;
    assert_eq!((changed.name_prefix, changed.auto_create), (None, true));
    let fixed = defaults.dead_letter_topics;
    assert_eq!((fixed.name_prefix.as_deref(), fixed.auto_create), (Some("dlq."), false));
}

#[test]
fn command_line_and_file_are_combined() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("server.properties");
    std::fs::write(&path, "node.id=7\nnum.partitions=2\n").unwrap();
    let line =
        ["drave", path.to_str().unwrap(), "--override", "num.partitions = 3", "--override=broker.rack=a=b"];
    let args = Args::try_parse_from(line).unwrap();
    let no_text = OsString::from_vec(vec![0xff]);
    let variables = [("CLUSTER_ID".into(), " abc ".into()), ("OTHER".into(), no_text.clone())];
    let loaded = load(&args, variables).unwrap();
    let config = loaded.config;
    assert_eq!((config.node_id.0, config.topics.partitions, config.rack.as_deref()), (7, 3, Some("a=b")));
    assert_eq!((loaded.cluster_id.as_deref(), loaded.warnings.len()), (Some("abc"), 0));
    assert!(config.log_dirs[0].is_absolute());

    let why = load(&args, [("KAFKA_NODE_ID".into(), no_text)]).unwrap_err().to_string();
    assert!(
        why.ends_with(
            "for node.id: expected an integer from 0 to 2147483647 (environment variable KAFKA_NODE_ID)"
        ),
        "{why}"
    );

    let missing = Args { file: Some(dir.path().join("none")), ..Args::default() };
    let why = load(&missing, []).unwrap_err().to_string();
    assert!(why.starts_with("cannot read /") && !why.contains('\n'), "{why}");
    assert!(Args::try_parse_from(["drave", "--override", "no-assignment"]).is_err());
}

#[test]
fn no_default_compacts_queues_schedules_or_dead_letters() {
    let compact = [("log.cleanup.policy", "compact")];
    let dynamic = |all, own| broker(&[]).with_dynamic(&overrides(all), &overrides(own)).unwrap();
    for config in [broker(&compact), dynamic(&compact, &[]), dynamic(&[], &compact)] {
        for (setting, policy) in [
            (("drave.queue.groups", "workers"), "delete"),
            (("drave.schedule.target", "due"), "delete"),
            (("errors.deadletterqueue.group.enable", "TRUE"), ""),
            (("drave.queue.groups", ""), "compact"),
        ] {
            let own = overrides(&[setting]);
            let cleanup = TopicConfig::resolve(&config, &own).cleanup;
            assert_eq!((cleanup.delete, cleanup.compact), (policy == "delete", policy == "compact"));
            let described = config.describe_topic(&own).into_iter().find(|key| key.name == "cleanup.policy");
            assert_eq!(described.unwrap().value.as_deref(), Some(policy));
        }
    }
}
