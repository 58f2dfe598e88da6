use super::*;

/// The options of Kafka's help that are neither known nor named in an error with another way.
fn unknown<T: ToolOptions>(before: &str, options: &str) -> Vec<String> {
    let is_unknown = |option: &&str| {
        let words = ["tool"].into_iter().chain(before.split_whitespace()).chain([*option]);
        let outcome = parse::<T>(T::prepared(words.map(OsString::from).collect()));
        outcome.is_err_and(|error| error.to_string().contains("unexpected argument"))
    };
    let options = options.split_whitespace().map(|name| format!("--{name}")).collect::<Vec<_>>();
    options.iter().map(String::as_str).filter(is_unknown).map(str::to_owned).collect()
}

/// The options are those of Kafka 4.3.1.
#[test]
fn every_option_works_or_has_a_substitute() {
    let unknown = [
        unknown::<topics::TopicsOptions>(
            "",
            "alter at-min-isr-partitions bootstrap-server command-config config create delete delete-config describe \
             exclude-internal if-exists if-not-exists list partition-size-limit-per-response partitions \
             replica-assignment replication-factor topic topic-id topics-with-overrides unavailable-partitions \
             under-min-isr-partitions under-replicated-partitions version",
        ),
        unknown::<console_consumer::ConsumerOptions>(
            "",
            "bootstrap-server command-config command-property consumer-property consumer.config \
             enable-systest-events formatter formatter-config formatter-property from-beginning group include \
             isolation-level key-deserializer max-messages offset partition property skip-message-on-error \
             timeout-ms topic value-deserializer version",
        ),
        unknown::<console_share_consumer::ShareConsumerOptions>(
            "",
            "bootstrap-server command-config command-property consumer-config consumer-property \
             enable-systest-events formatter formatter-config formatter-property group key-deserializer \
             max-messages property reject reject-message-on-error release timeout-ms topic value-deserializer \
             version",
        ),
        unknown::<console_producer::ProducerOptions>(
            "",
            "batch-size bootstrap-server command-config command-property compression-codec line-reader max-block-ms \
             max-memory-bytes max-partition-memory-bytes message-send-max-retries metadata-expiry-ms \
             producer-property producer.config property reader-config reader-property request-required-acks \
             request-timeout-ms retry-backoff-ms socket-buffer-size sync timeout topic version",
        ),
        unknown::<consumer_groups::GroupsOptions>(
            "",
            "all-groups all-topics bootstrap-server by-duration command-config delete delete-offsets describe dry-run \
             execute export from-file group list members offsets reset-offsets shift-by state timeout to-current \
             to-datetime to-earliest to-latest to-offset topic type validate-regex verbose version",
        ),
        unknown::<share_groups::ShareGroupsOptions>(
            "",
            "all-groups all-topics bootstrap-server command-config delete delete-offsets describe dry-run execute \
             group list members offsets reset-offsets state timeout to-datetime to-earliest to-latest topic \
             verbose version",
        ),
        unknown::<streams_groups::StreamsGroupsOptions>(
            "",
            "all-groups all-input-topics bootstrap-server by-duration command-config delete \
             delete-all-internal-topics delete-internal-topic delete-offsets describe dry-run execute export \
             from-file group input-topic list members offsets reset-offsets shift-by state timeout to-current \
             to-datetime to-earliest to-latest to-offset verbose version",
        ),
        unknown::<configs::ConfigsOptions>(
            "",
            "add-config add-config-file all alter bootstrap-controller bootstrap-server broker broker-defaults \
             broker-logger client client-defaults client-metrics command-config delete-config describe \
             entity-default entity-name entity-type group ip ip-defaults topic user user-defaults version",
        ),
        unknown::<acls::AclsOptions>(
            "",
            "add allow-host allow-principal bootstrap-controller bootstrap-server cluster command-config consumer \
             delegation-token deny-host deny-principal force group idempotent list operation principal producer \
             remove resource-pattern-type topic transactional-id user-principal version",
        ),
        unknown::<reassign_partitions::ReassignOptions>(
            "",
            "additional bootstrap-controller bootstrap-server broker-list cancel command-config disable-rack-aware \
             disallow-replication-factor-change execute generate list preserve-throttles reassignment-json-file \
             replica-alter-log-dirs-throttle throttle timeout topics-to-move-json-file verify version",
        ),
        unknown::<delegation_tokens::TokensOptions>(
            "",
            "bootstrap-server command-config create describe expire expiry-time-period hmac max-life-time-period \
             owner-principal renew renew-time-period renewer-principal version",
        ),
        unknown::<get_offsets::OffsetsOptions>(
            "",
            "bootstrap-server command-config exclude-internal-topics partitions time topic topic-partitions version",
        ),
        unknown::<leader_election::ElectionOptions>(
            "",
            "admin.config all-topic-partitions bootstrap-server command-config election-type partition \
             path-to-json-file topic version",
        ),
        unknown::<log_dirs::LogDirsOptions>(
            "",
            "bootstrap-server broker-list command-config describe topic-list version",
        ),
        unknown::<delete_records::DeleteOptions>(
            "",
            "bootstrap-server command-config offset-json-file version",
        ),
        unknown::<broker_api_versions::VersionsOptions>("", "bootstrap-server command-config version"),
        unknown::<metadata_quorum::QuorumOptions>("", "bootstrap-controller bootstrap-server command-config"),
        unknown::<cluster::ClusterOptions>(
            "list-endpoints",
            "bootstrap-controller bootstrap-server command-config config include-fenced-brokers",
        ),
        unknown::<cluster::ClusterOptions>("unregister", "bootstrap-controller bootstrap-server config id"),
        unknown::<cluster::ClusterOptions>("cluster-id", "bootstrap-controller bootstrap-server config"),
        unknown::<features::FeaturesOptions>("", "bootstrap-controller bootstrap-server command-config"),
        unknown::<storage_tool::StorageOptions>(
            "format",
            "add-scram cluster-id config feature ignore-formatted initial-controllers no-initial-controllers \
             release-version standalone",
        ),
    ];
    assert_eq!(unknown.concat(), Vec::<String>::new());
}

#[test]
fn a_value_in_brackets_may_contain_commas() {
    let pairs = |text| {
        parse_configs(text)
            .ok()
            .map(|pairs| pairs.into_iter().map(|(key, value)| format!("{key} {value}")).collect::<Vec<_>>())
    };
    let cases: [(&str, &[&str]); 6] = [
        ("a=1,b=[2,3],c=", &["a 1", "b 2,3", "c "]),
        (" a = 1 , b = 2,", &["a 1", "b 2"]),
        ("S=[password=blue,sky=7]", &["S password=blue,sky=7"]),
        ("S=[iterations=8192,password=a]b,]", &["S iterations=8192,password=a]b,"]),
        ("rules=RULE:^CN=(.*)$/$1/L", &["rules RULE:^CN=(.*)$/$1/L"]),
        ("", &[]),
    ];
    for (text, expected) in cases {
        assert_eq!(
            pairs(text).as_deref(),
            Some(&*expected.iter().map(|pair| pair.to_string()).collect::<Vec<_>>()),
            "{text}"
        );
    }
    assert_eq!((pairs("a"), pairs("a=[1"), pairs("a=1,2")), (None, None, None));
}
