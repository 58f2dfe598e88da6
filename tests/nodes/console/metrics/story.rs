//! Everything that a metric can show happens once, and the metrics show it.

use super::{DOCS, Monitored, TOPIC, commit, coordinator};
use crate::fixtures::admin::{alter, place};
use crate::fixtures::share::{GROUP, Member, initialize};
use crate::support::process::{coordinated, wait_until};
use crate::support::wire::{Wire, batch, batch_of, bytes_of, producing, text, timestamp};
use bytes::Bytes;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, ApiVersionsRequest, BrokerId, DeleteRecordsRequest,
    DeleteTopicsRequest, GroupId, JoinGroupRequest, SyncGroupRequest, TopicName,
};
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;

/// Metrics that no event of the story changes.
const UNCHANGED: &[&str] = &[
    // Need automatic balancing: see `balancer`.
    "drave_balancer_running_moves",
    "drave_balancer_planned_moves",
    "drave_balancer_remaining_bytes",
    // Need another cluster: see `mirrors`.
    "drave_mirror_lag_records",
    "drave_mirror_lag_seconds",
    "drave_mirror_stopped_partitions",
    // Need the schema registry: see `schemas`.
    "drave_schema_registry_subjects",
    "drave_schema_registry_schemas",
    "drave_schema_registry_leader",
    "drave_schema_registry_successful_requests_total",
    "drave_schema_registry_failed_requests_total",
    // Need an SQS listener: see `queues::sqs`.
    "drave_sqs_requests_total",
    "drave_sqs_waiting_polls",
    // Needs a blocked stderr: see the tests of `logging`.
    "drave_audit_lines_lost_total",
    // Needs too many connections: see `open_file_limit`.
    "drave_connections_rejected_total",
    // Need a cordoned directory: see `metrics::cordon`.
    "kafka_log_logmanager_cordonedlogdirectorycount",
    "kafka_log_logmanager_logdirectorycordoned",
    // Need a failed disk.
    "kafka_log_logmanager_logdirectoryoffline",
    "kafka_log_logmanager_offlinelogdirectorycount",
    "kafka_server_replicamanager_offlinereplicacount",
    // Needs a disk that does not respond.
    "drave_log_directory_unresponsive_seconds",
    // Need a busy disk.
    "drave_log_directory_backlog_bytes",
    "drave_log_directory_bandwidth_bytes_per_second",
    "drave_log_directory_saturated",
    "drave_log_directory_waits_total",
    // Needs a change of the ISR that meets another one.
    "kafka_server_replicamanager_failedisrupdates_total",
    // Needs a file that is not in the page cache.
    "kafka_server_kafkaserver_linux_disk_read_bytes",
    // Needs a temporary directory that is not in memory.
    "kafka_server_kafkaserver_linux_disk_write_bytes",
    // Needs thousands of partitions.
    "drave_metrics_partitions_omitted",
    // Needs many groups: see `groups::abandoned`.
    "drave_metrics_groups_omitted",
    // Need records that a share group gives up: see `share_dead_letters`.
    "drave_sharegroup_dead_letters_total",
    "drave_sharegroup_stopped",
    // Need a TTL, a redrive or an ordered group: see `queues::account`.
    "drave_sharegroup_expired_total",
    "drave_sharegroup_redriven_total",
    "drave_sharegroup_blocked_records",
    "drave_sharegroup_available_keys",
    // Needs a share group that fails to process nearly all records.
    "drave_sharegroup_breaker_open",
    // Needs a member that acknowledges nothing: see `share_dead_letters`.
    "drave_sharegroup_stuck_members",
    // Needs a problem: see `status_remedies`.
    "drave_problems",
    // Need damaged files, or a pass of the scrubber: see `metrics::damage`.
    "drave_damaged_replicas",
    "drave_damage_findings_total",
    "drave_repair_files_total",
    "drave_repair_copied_bytes_total",
    "drave_repair_lost_offsets_total",
    "drave_scrub_bytes_total",
    "drave_scrub_last_pass_timestamp_seconds",
    // Need an object store: see `metrics::tiering`.
    "drave_object_store_writable",
    "drave_object_deletions_total",
    "drave_object_store_request_limit",
    "drave_object_store_rate_limited_seconds_total",
    "drave_backup_last_complete_timestamp_seconds",
    "drave_backup_uncovered_topics",
    "drave_backup_last_verified_timestamp_seconds",
    "drave_backup_only_bytes",
    "kafka_server_brokertopicmetrics_remotecopyrequests_total",
    "kafka_server_brokertopicmetrics_remotecopyerrors_total",
    "kafka_server_brokertopicmetrics_remotecopybytes_total",
    "kafka_server_brokertopicmetrics_remotefetchrequests_total",
    "kafka_server_brokertopicmetrics_remotefetcherrors_total",
    "kafka_server_brokertopicmetrics_remotefetchbytes_total",
    "kafka_server_brokertopicmetrics_remotedeleterequests_total",
    "kafka_server_brokertopicmetrics_remotecopylagbytes",
    "kafka_server_brokertopicmetrics_remotecopylagsegments",
    "kafka_server_brokertopicmetrics_remotelogsizebytes",
    // Needs an object store with transient failures.
    "drave_object_store_retries_total",
    // Needs an object store that lists objects, but refuses to delete them.
    "kafka_server_brokertopicmetrics_remotedeleteerrors_total",
    // Need a topic with `drave.queue.groups`: see `full_queue`.
    "drave_queue_unfinished_records",
    "drave_queue_full",
    // Need a FIFO queue: see `queues::sqs::fifo`.
    "drave_queue_deduplication_ids",
    "drave_queue_dropped_duplicates_total",
    // Need a table: see `tables::lifecycle`.
    "drave_table_lag_offsets",
    "drave_table_lag_seconds",
    "drave_table_stopped",
    "drave_table_rows",
    "drave_table_undecoded_rows",
    "drave_table_files",
    "drave_table_bytes",
    // Need a schedule topic: see `schedules`.
    "drave_schedule_records_waiting",
    "drave_schedule_late_seconds",
    "drave_schedule_delivered_total",
    "drave_schedule_stopped",
    "drave_schedule_records_set_aside",
    "drave_schedule_full",
];

const PLAIN: &str = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b" user_al="a";"#;

/// Records that a broker refuses, each for another reason.
fn refused_records() -> [Bytes; 4] {
    let changed = |at: usize| {
        let mut batch = batch().to_vec();
        batch[at] ^= 3;
        Bytes::from(batch)
    };
    let old_format = changed(16);
    let corrupt = changed(20);
    [old_format, corrupt, [batch(), batch()].concat().into(), batch_of(&[0; 2_000_000])]
}

fn idempotent_record(key: Option<&[u8]>) -> Bytes {
    let producer = ProducerFields { id: 7, epoch: 0, base_sequence: 0 };
    let mut batch = BatchBuilder::new(Compression::NONE).producer(producer);
    batch.push(timestamp(), key, Some(b"value"), &[]);
    bytes_of(&batch.finish().unwrap())
}

/// A client produces, consumes and makes mistakes. Returns its connection.
fn traffic(monitored: &mut Monitored, leader: i32) -> Wire {
    let address = monitored.cluster.node(leader).address();
    place(&address, "compacted", &[leader], &[("cleanup.policy", "compact")]);
    let mut wire = Wire::connect(&address);
    let software = ApiVersionsRequest::default().with_client_software_name(text("shop"));
    wire.call(3, &software.with_client_software_version(text("1.0")));
    for _ in 0..3 {
        wire.produce(TOPIC, 0, batch()).unwrap();
    }
    assert!(wire.produce("no-such-topic", 0, batch()).is_err());
    for records in refused_records() {
        assert!(wire.produce(TOPIC, 0, records).is_err());
    }
    wait_until("a record without a key is refused", || {
        // 87 is INVALID_RECORD.
        wire.produce("compacted", 0, idempotent_record(None))
            .is_err_and(|error| error.to_string().ends_with("87"))
    });
    wire.produce("compacted", 0, idempotent_record(Some(b"key"))).unwrap();
    let id = monitored.cluster.metadata(leader, TOPIC).topics[0].topic_id;
    wire.fetch(id, 0, 0).unwrap();
    assert!(wire.fetch(id, 0, 999).is_err());
    let partition = DeleteRecordsPartition::default().with_offset(1);
    let topic =
        DeleteRecordsTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    assert_eq!(wire.call(2, &request).topics[0].partitions[0].error_code, 0);
    wire
}

/// A deleted topic can be restored.
fn delete_topic(monitored: &mut Monitored, leader: i32) {
    let address = monitored.cluster.node(leader).address();
    place(&address, "mistake", &[leader], &[]);
    let names = vec![TopicName(text("mistake"))];
    let request = DeleteTopicsRequest::default().with_topic_names(names).with_timeout_ms(30_000);
    assert_eq!(Wire::connect(&address).call(5, &request).responses[0].error_code, 0);
    for count in ["topicstodelete", "replicastodelete"] {
        monitored.until(&format!("kafka_controller_kafkacontroller_{count}count"), |value| value == 1.0);
    }
}

/// A request to a topic that does not exist counts too.
fn exceed_quota(monitored: &mut Monitored, leader: i32) {
    let address = monitored.cluster.node(leader).address();
    let mut client = Wire::named(&address, "greedy");
    assert_eq!(alter(&mut client, "client-id=greedy", "producer_byte_rate", Some(1.0)), 0);
    let refused = producing("absent", 0, batch());
    wait_until("a throttled client", || {
        Wire::named(&address, "greedy").call(9, &refused).throttle_time_ms > 0
    });
    let waiting = r#"{quota="producer_byte_rate",user="",client_id="greedy"}"#;
    monitored.until(&format!("drave_client_wait_seconds{waiting}"), |value| value > 0.0);
}

/// One member joins a group, and a second one makes it rebalance.
fn members(monitored: &mut Monitored) {
    let address = coordinator(&mut monitored.cluster, "readers");
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId(text("readers")))
        .with_session_timeout_ms(60_000)
        .with_rebalance_timeout_ms(60_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    let mut first = Wire::connect(&address);
    let joined = coordinated(|| first.call(3, &join), |joined| joined.error_code);
    assert_eq!(joined.error_code, 0);
    let groups = |state| format!("kafka_coordinator_group_groupmetadatamanager_numgroups{state}");
    monitored.until(&groups("completingrebalance"), |value| value == 1.0);
    let sync = SyncGroupRequest::default().with_group_id(GroupId(text("readers")));
    let sync = sync.with_member_id(joined.member_id).with_generation_id(joined.generation_id);
    assert_eq!(first.call(3, &sync).error_code, 0);
    monitored.until(&groups("stable"), |value| value == 1.0);
    monitored.until("kafka_consumergroup_members{consumergroup=\"readers\"}", |value| value == 1.0);
    let mut second = Wire::connect(&address);
    second.send(3, &join).unwrap();
    monitored.until(&groups("preparingrebalance"), |value| value == 1.0);
}

/// A member of a share group takes all records and loses its connection, so that another one gets them again.
fn share_group(monitored: &mut Monitored, leader: i32) {
    let topic = monitored.cluster.metadata(leader, TOPIC).topics[0].topic_id;
    initialize(&mut monitored.cluster, topic);
    let address = monitored.cluster.node(leader).address();
    let take_all = |name| {
        let mut member = Member::connect(&address, name, topic);
        let mut taken = 0;
        wait_until("a member has all records", || {
            taken += member.fetch(10).len();
            taken == 2
        });
        member
    };
    drop(take_all("first"));
    let _second = take_all("second");
    let partition = format!("{{sharegroup=\"{GROUP}\",topic=\"{TOPIC}\",partition=\"0\"}}");
    monitored.until(&format!("drave_sharegroup_redelivered_total{partition}"), |value| value == 2.0);
    monitored.until(&format!("drave_sharegroup_records_in_flight{partition}"), |value| value == 2.0);
    monitored.until(&format!("drave_sharegroup_unacknowledged_seconds{partition}"), |value| value > 3e3);
}

/// A replica falls out of the ISR, the leader is lost, and the replica has to take over.
fn failures(monitored: &mut Monitored, leader: i32) {
    let lost = leader % 3 + 1;
    let frozen = (leader + 1) % 3 + 1;
    let address = monitored.cluster.node(leader).address();
    let unclean = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
    place(&address, "risky", &[lost, frozen], &unclean);
    place(&address, "alone", &[lost], &[]);
    place(&address, "moved", &[leader], &[]);
    place(&address, "preferred", &[lost, leader, frozen], &[("min.insync.replicas", "1")]);
    monitored.cluster.until_whole();

    monitored.cluster.node(frozen).pause();
    let late = producing(TOPIC, 0, batch()).with_acks(1);
    assert_eq!(Wire::connect(&address).call(9, &late).responses[0].partition_responses[0].error_code, 0);
    monitored.until("kafka_server_replicafetchermanager_maxlag{clientId=\"Replica\"}", |value| value == 1.0);
    monitored.until("kafka_server_replicamanager_isrshrinks_total", |value| value > 0.0);
    monitored.until("kafka_controller_kafkacontroller_fencedbrokercount", |value| value == 1.0);
    monitored.until("kafka_server_replicamanager_underreplicatedpartitions", |value| value > 0.0);
    assert_eq!(monitored.get(frozen, "/health/live"), None);

    monitored.cluster.node(lost).kill9();
    monitored.cluster.node(frozen).resume();
    monitored.until("kafka_controller_kafkacontroller_offlinepartitionscount", |value| value == 1.0);
    monitored.until("kafka_controller_controllerstats_uncleanleaderelections_total", |value| value == 1.0);
    monitored.until("kafka_controller_kafkacontroller_preferredreplicaimbalancecount", |value| value > 0.0);
    let replicas = [leader, lost].map(BrokerId).into();
    let partition = ReassignablePartition::default().with_replicas(Some(replicas));
    let topic =
        ReassignableTopic::default().with_name(TopicName(text("moved"))).with_partitions(vec![partition]);
    let request =
        AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let response = Wire::connect(&address).call(0, &request);
    assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
    monitored.until("kafka_server_replicamanager_reassigningpartitions", |value| value == 1.0);

    monitored.cluster.node(lost).restart();
    for series in [
        "kafka_server_replicamanager_underreplicatedpartitions",
        "kafka_server_replicamanager_reassigningpartitions",
        "kafka_controller_kafkacontroller_offlinepartitionscount",
    ] {
        monitored.until(series, |value| value == 0.0);
    }
    monitored.until("kafka_server_replicamanager_isrexpands_total", |value| value > 0.0);
    wait_until("the node is ready", || {
        monitored.get(lost, "/health/ready").is_some_and(|(status, _)| status.contains("200"))
    });
}

/// The metrics of the page in docs/, except those that are always 0.
fn documented() -> Vec<String> {
    let page = std::fs::read_to_string(format!("{DOCS}/reference/metrics.md")).unwrap();
    let rows = page.lines().filter(|line| line.starts_with("| `") && !line.contains("Always 0"));
    let names = rows.filter_map(|row| row.split('`').nth(1));
    names.filter(|name| name.contains('_') && !name.starts_with('/')).map(str::to_owned).collect()
}

#[test]
#[ignore = "slow"]
fn metrics_show_what_happens_in_a_cluster() {
    let mut monitored = Monitored::prepare();
    let users = monitored.cluster.add_listener(1, "USERS", "SASL_PLAINTEXT");
    monitored.cluster.node(1).set("sasl.enabled.mechanisms", "PLAIN");
    monitored.cluster.node(1).set("listener.name.users.plain.sasl.jaas.config", PLAIN);
    monitored.cluster.begin();
    Wire::log_in(&users, "al", "a");
    assert!(Wire::connect(&users).authenticate("al", "b").is_err());
    Wire::connect(&monitored.cluster.node(1).address()).create_topic(TOPIC, 1);
    let leader = monitored.leader();
    let _client = traffic(&mut monitored, leader);
    commit(&mut monitored.cluster, "slow", 1);
    let of_topic = format!("{{topic=\"{TOPIC}\"}}");
    let of_partition = format!("{{topic=\"{TOPIC}\",partition=\"0\"}}");
    let of_group = format!("{{consumergroup=\"slow\",topic=\"{TOPIC}\",partition=\"0\"}}");
    let of_users = "{listener=\"USERS\",networkProcessor=\"0\"}";
    let traffic = "kafka_server_brokertopicmetrics";
    for (series, expected) in [
        ("kafka_controller_kafkacontroller_activecontrollercount".to_owned(), 1.0),
        ("kafka_controller_kafkacontroller_activebrokercount".into(), 3.0),
        (format!("{traffic}_messagesin_total{of_topic}"), 3.0),
        (format!("{traffic}_failedproducerequests_total{of_topic}"), 4.0),
        (format!("{traffic}_invalidmagicnumberrecords_total"), 1.0),
        (format!("{traffic}_invalidmessagecrcrecords_total"), 1.0),
        (format!("{traffic}_invalidoffsetorsequencerecords_total"), 1.0),
        (format!("{traffic}_nokeycompactedtopicrecords_total"), 1.0),
        (format!("kafka_cluster_partition_insyncreplicascount{of_partition}"), 3.0),
        (format!("kafka_topic_partition_current_offset{of_partition}"), 3.0),
        (format!("kafka_topic_partition_oldest_offset{of_partition}"), 1.0),
        ("drave_log_deletions_total{reason=\"delete_records\"}".into(), 1.0),
        // From each replica.
        (format!("kafka_log_log_logendoffset{of_partition}"), 9.0),
        (format!("kafka_consumergroup_current_offset{of_group}"), 1.0),
        (format!("kafka_consumergroup_lag{of_group}"), 2.0),
        ("kafka_network_requestmetrics_errors_total{request=\"Produce\",error=\"UNKNOWN_TOPIC_OR_PARTITION\"}".into(), 1.0),
        ("kafka_server_replicamanager_underreplicatedpartitions".into(), 0.0),
        (
            "kafka_server_socket_server_metrics_connections_software{clientSoftwareName=\"shop\",clientSoftwareVersion=\"1.0\",listener=\"PLAINTEXT\",networkProcessor=\"0\"}".into(),
            1.0,
        ),
        (format!("kafka_server_socket_server_metrics_successful_authentication_total{of_users}"), 1.0),
        (format!("kafka_server_socket_server_metrics_failed_authentication_total{of_users}"), 1.0),
    ] {
        monitored.until(&series, |value| value == expected);
    }
    // A replica may also ask the leader before that one knows its role.
    monitored.until(&format!("{traffic}_failedfetchrequests_total{of_topic}"), |value| value >= 1.0);
    // The records of the test are an hour old.
    monitored.until(&format!("drave_consumergroup_lag_seconds{of_group}"), |value| value > 3e3);
    delete_topic(&mut monitored, leader);
    exceed_quota(&mut monitored, leader);
    members(&mut monitored);
    share_group(&mut monitored, leader);
    failures(&mut monitored, leader);

    let seen = monitored.seen.borrow();
    let is_seen = |name: &str| ["", "_count"].iter().any(|suffix| seen.contains(&format!("{name}{suffix}")));
    let unchanged: Vec<_> = documented().into_iter().filter(|name| !is_seen(name)).collect();
    assert_eq!(
        unchanged.iter().filter(|name| !UNCHANGED.contains(&&***name)).collect::<Vec<_>>(),
        Vec::<&String>::new()
    );
}
