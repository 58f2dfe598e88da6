//! One partition's queue against a leader that keeps a producer's sequence, and fails at random.

use super::partition_queue::PartitionQueue;
use super::*;
use crate::scripted_broker::{ScriptedRequest, client_with_apis};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use proptest::prelude::*;
use storage::batch::BatchHeader;

const PRODUCER: ProducerFields = ProducerFields { id: 7, epoch: 0, base_sequence: 0 };
const RECORDS: i32 = 30;
const TOPIC_ID: Uuid = Uuid::from_u128(5);

#[derive(Clone, Copy, Debug)]
enum Fate {
    Served,
    Refused,
    /// The leader stores the batch, but the response is an error.
    Unconfirmed,
}

fn refusal(code: ErrorCode, why: &str) -> ClientError {
    ClientError::Refused { subject: "partition t-0".into(), code, why: why.into() }
}

/// Each record has a batch of its own, and its number as its mark.
fn queue_of(producer: ProducerFields, options: &WriterOptions) -> PartitionQueue<i32> {
    let mut queue = PartitionQueue::new(("t".into(), 0), 1, producer);
    let record = NewRecord { timestamp: 0, key: None, value: Some(b"a"), headers: &[] };
    (0..RECORDS).for_each(|number| {
        queue.push(record, number, &WriterOptions { batch_records: 1, ..*options }).unwrap()
    });
    queue
}

/// The sequences of the batches that can be sent now.
fn send(queue: &mut PartitionQueue<i32>) -> Vec<i32> {
    queue.leader = Some(1);
    let now = queue.retry_at().unwrap_or_else(Instant::now);
    let mut sent = vec![];
    while queue.ready_for(now).is_some() {
        sent.push(BatchHeader::parse(&queue.next_batch().unwrap()).unwrap().base_sequence);
    }
    sent
}

/// Like Kafka, the leader accepts any sequence of an unknown producer, and recognises its last five batches.
fn append(log: &mut Vec<i32>, sequence: i32, fate: Fate) -> Result<i64, ClientError> {
    if let Fate::Refused = fate {
        return Err(refusal(ErrorCode::NotEnoughReplicas, ""));
    }
    if log.last().is_none_or(|last| sequence == last + 1) {
        log.push(sequence);
    } else if !log.iter().rev().take(5).any(|stored| *stored == sequence) {
        return Err(refusal(ErrorCode::OutOfOrderSequenceNumber, ""));
    }
    match fate {
        Fate::Served => Ok(sequence.into()),
        _ => Err(refusal(ErrorCode::RequestTimedOut, "")),
    }
}

proptest! {
    #[test]
    fn every_record_is_stored_once_in_order_and_its_state_is_always_known_or_in_doubt(
        fates in prop::collection::vec(prop_oneof![3 => Just(Fate::Served), 1 => Just(Fate::Refused), 1 => Just(Fate::Unconfirmed)], 0..80),
    ) {
        let options = WriterOptions::default();
        let (mut queue, mut fates) = (queue_of(PRODUCER, &options), fates.into_iter());
        let (mut log, mut written, mut in_flight) = (vec![], vec![], VecDeque::new());
        while queue.has_work() {
            in_flight.extend(send(&mut queue));
            let outcome = append(&mut log, in_flight.pop_front().unwrap(), fates.next().unwrap_or(Fate::Served));
            if let Some(WriteEvent::Written { marks, first_offset, .. }) = queue.answered(0, outcome, &options) {
                prop_assert_eq!(first_offset, written.len() as i64);
                written.extend(marks);
            }
            prop_assert!(log.starts_with(&written));
            prop_assert!(queue.unwritten().all(|(mark, is_in_doubt)| is_in_doubt || !log.contains(&mark)));
        }
        prop_assert_eq!(&log, &Vec::from_iter(0..RECORDS));
        prop_assert_eq!(written, log);
    }
}

#[test]
fn many_batches_are_in_flight_once_the_leader_knows_the_producer() {
    let options = WriterOptions::default();
    for (producer, expected) in [(PRODUCER, RECORDS as usize - 1), (ProducerFields::NONE, 1)] {
        let mut queue = queue_of(producer, &options);
        assert_eq!(send(&mut queue).len(), 1);
        queue.answered(0, Ok(0), &options);
        assert_eq!(send(&mut queue).len(), expected);
    }
}

#[test]
fn a_batch_follows_its_partition_away_from_a_failed_disk() {
    let options = WriterOptions::default();
    let mut queue = queue_of(PRODUCER, &options);
    send(&mut queue);
    let event = queue.answered(0, Err(refusal(ErrorCode::KafkaStorageError, "")), &options);
    assert!(matches!(event, Some(WriteEvent::Delayed { .. })) && queue.leader.is_none(), "{event:?}");
}

/// The queue after the first batch was acknowledged, and the connection was lost with all others in flight.
fn queue_in_doubt(options: &WriterOptions) -> PartitionQueue<i32> {
    let mut queue = queue_of(PRODUCER, options);
    send(&mut queue);
    queue.answered(0, Ok(0), options);
    for _ in send(&mut queue) {
        queue.answered(0, Err(ClientError::NotListening { address: "a:1".into() }), options);
    }
    queue
}

/// Sends one batch at a time. Returns the first event.
fn repeat_until_event(
    queue: &mut PartitionQueue<i32>,
    log: &mut Vec<i32>,
    options: &WriterOptions,
) -> WriteEvent<i32> {
    loop {
        let [sequence] = send(queue)[..] else { panic!("one batch is repeated at a time") };
        if let Some(event) = queue.answered(0, append(log, sequence, Fate::Served), options) {
            return event;
        }
    }
}

#[test]
fn a_recognised_batch_proves_the_earlier_ones() {
    let (options, mut log) = (WriterOptions::default(), Vec::from_iter(0..20));
    let event = repeat_until_event(&mut queue_in_doubt(&options), &mut log, &options);
    let WriteEvent::Written { first_offset: 1, marks, .. } = event else { panic!("{event:?}") };
    assert_eq!((marks, log.len()), (Vec::from_iter(1..16), 20));
}

#[test]
fn a_leader_that_has_lost_acknowledged_batches_proves_nothing() {
    let (options, mut log) = (WriterOptions::default(), vec![-1]);
    let event = repeat_until_event(&mut queue_in_doubt(&options), &mut log, &options);
    assert!(matches!(event, WriteEvent::Failed { first: 1, .. }), "{event:?}");
}

#[test]
fn the_next_leader_gets_the_batches_that_its_predecessor_did_not_recognise() {
    let options = WriterOptions::default();
    let mut queue = queue_in_doubt(&options);
    for code in [ErrorCode::OutOfOrderSequenceNumber, ErrorCode::NotLeaderOrFollower] {
        send(&mut queue);
        queue.answered(0, Err(refusal(code, "")), &options);
    }
    assert_eq!(send(&mut queue), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_given_up_after_the_time_that_its_error_allows() {
    let options =
        WriterOptions { wait: Duration::from_secs(10), outwaits_queue: true, ..WriterOptions::default() };
    let closed = ClientError::NotListening { address: "a:1".into() };
    for (producer, error, expected) in [
        (PRODUCER, refusal(ErrorCode::InvalidRecord, ""), Some(0)),
        (PRODUCER, refusal(ErrorCode::NotEnoughReplicas, ""), Some(10)),
        (PRODUCER, refusal(ErrorCode::UnknownTopicOrPartition, ""), Some(5)),
        (PRODUCER, closed.clone(), Some(30)),
        (PRODUCER, refusal(ErrorCode::NotEnoughReplicas, transport::wire::queues::QUEUE_FULL), None),
        (ProducerFields::NONE, closed, Some(0)),
    ] {
        let (mut queue, mut failed_after) = (queue_of(producer, &options), None);
        for second in 0..100 {
            send(&mut queue);
            if let Some(WriteEvent::Failed { first: 0, .. }) = queue.answered(0, Err(error.clone()), &options)
            {
                failed_after = Some(second);
                break;
            }
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(failed_after, expected, "{error}");
    }
}

/// Three partitions, whose offset is the number of the request.
fn produced(request: &ScriptedRequest, code: i16) -> Option<Bytes> {
    let partition =
        PartitionProduceResponse::default().with_error_code(code).with_base_offset(request.number as i64);
    let topic = TopicProduceResponse::default()
        .with_name(TopicName(text("t")))
        .with_topic_id(TOPIC_ID)
        .with_partition_responses((0..3).map(|index| partition.clone().with_index(index)).collect());
    request.respond(&ProduceResponse::default().with_responses(vec![topic]))
}

fn writer_with_one_record_in(partitions: i32, value: &[u8]) -> BatchWriter<()> {
    let mut writer = BatchWriter::new(WriterOptions::default()).with_ids([("t".to_owned(), TOPIC_ID)].into());
    for index in 0..partitions {
        let at = writer.add_partition(("t".into(), index), 1, PRODUCER);
        writer.push(at, NewRecord { timestamp: 0, key: None, value: Some(value), headers: &[] }, ()).unwrap();
    }
    writer
}

#[tokio::test(start_paused = true)]
async fn topics_are_addressed_by_id_unless_the_leader_is_too_old() {
    for (version, has_sent_names) in [(PRODUCE_BY_NAME, true), (PRODUCE_BY_ID, false)] {
        let mut client =
            client_with_apis(&[(ApiKey::Produce, version)], |request| produced(request, 0)).await;
        let mut writer = writer_with_one_record_in(1, b"a");
        writer.write_all(&mut client).await.unwrap();
        assert_eq!(writer.has_sent_names(), has_sent_names);
    }
    let recreated = |request: &ScriptedRequest| produced(request, ErrorCode::UnknownTopicId.code());
    let mut client = client_with_apis(&[(ApiKey::Produce, PRODUCE_BY_ID)], recreated).await;
    let error = writer_with_one_record_in(1, b"a").write_all(&mut client).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::UnknownTopicOrPartition));
}

#[tokio::test(start_paused = true)]
async fn the_first_batches_of_partitions_go_in_small_requests() {
    let mut client =
        client_with_apis(&[(ApiKey::Produce, PRODUCE_BY_ID)], |request| produced(request, 0)).await;
    let mut writer = writer_with_one_record_in(3, &vec![0; FIRST_REQUEST_BYTES / 2]);
    let mut requests = vec![];
    while !writer.is_idle() {
        writer.advance(&mut client, pending::<()>()).await;
        for event in writer.take_events() {
            let WriteEvent::Written { first_offset, .. } = event else { panic!("{event:?}") };
            requests.push(first_offset);
        }
    }
    assert_eq!(requests, [0, 0, 1]);
}
