//! Streams to a follower that confirms frames after a long round trip.

use super::*;
use std::collections::VecDeque;
use tokio::time::{advance, timeout};

const MS: Duration = Duration::from_millis(1);
const ROUND_TRIP_MS: u32 = 20;

/// No frame becomes due by time. One partition under several numbers stands for several partitions.
async fn start_distant(leader: &StreamingLeader, partitions: usize) -> OpenStream {
    let mut partitions = start_request(0).partitions.repeat(partitions);
    partitions.iter_mut().for_each(|partition| partition.target.max_bytes = 1 << 20);
    let start = StreamStart { max_wait_ms: 3_600_000, max_bytes: 10 << 20, partitions, ..start_request(0) };
    let mut stream = OpenStream::start(leader, &start, NOW.mono).unwrap();
    advance(ROUND_TRIP_MS * MS).await;
    stream.confirm(0, &[], NOW.mono).unwrap();
    assert!(sent(&mut stream).is_empty());
    stream
}

/// Runs the task of the stream, and returns the new frames.
fn sent(stream: &mut OpenStream) -> Vec<Option<Vec<StreamPart<Bytes>>>> {
    assert!(stream.task.get_mut().now_or_never().is_none());
    stream.sent_inline().into_iter().map(body_of).map(parts_of).collect()
}

#[tokio::test(start_paused = true)]
async fn each_record_is_committed_after_one_round_trip() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut stream = start_distant(&leader, 1).await;
    let (mut under_way, round_trip) = (VecDeque::new(), i64::from(ROUND_TRIP_MS));
    for now in 0..100_i64 {
        for _ in 0..2 {
            leader.append("value", Acks::All);
        }
        under_way.extend(sent(&mut stream).into_iter().map(|parts| (now, parts.unwrap()[0].log_end + 1)));
        while under_way.front().is_some_and(|frame| frame.0 + round_trip <= now) {
            stream.confirm(1, &end(under_way.pop_front().unwrap().1), NOW.mono).unwrap();
        }
        let committed = leader.leader.replica.published_offsets().high_watermark;
        assert_eq!(committed, 2 * (now + 1 - round_trip).max(0));
        advance(MS).await;
    }
}

/// The follower may have been elected after it sent them.
#[tokio::test(start_paused = true)]
async fn confirmations_that_were_under_way_are_no_proof_of_leadership() {
    let life = with_spare_replica(1);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let Leader { replica, clock, .. } = leader.leader.clone();
    assert!(replica.candidate_streams().is_none());
    let mut stream = start_distant(&leader, 1).await;
    for _ in 0..50 {
        leader.append("value", Acks::All);
    }
    assert_eq!(sent(&mut stream).len(), 50);
    let (contact, called) = (replica.candidate_streams().unwrap().remove(0), clock.mono());
    let mut proof = contact.prove(clock).boxed();
    for log_end in 1..=50 {
        assert!(timeout(25 * MS, &mut proof).await.is_err());
        stream.confirm(1, &end(log_end), clock.mono()).unwrap();
        assert_eq!(replica.oldest_candidate_fetch(), Some(called));
    }
    assert!(timeout(25 * MS, &mut proof).await.is_err());
    assert_eq!(sent(&mut stream).len(), 1, "the proof does not wait for records");
    stream.confirm(1, &[], clock.mono()).unwrap();
    assert!(proof.now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_epoch_voids_the_frames_in_flight_and_ends_the_stream_once() {
    let mut life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut stream = start_distant(&leader, 1).await;
    for _ in 0..10 {
        leader.append("value", Acks::All);
    }
    assert_eq!(sent(&mut stream).len(), 10);
    life.reconciler.reconcile(truth(1, 1, &[1, 2]).image(1), NOW);
    stream.confirm(10, &end(10), NOW.mono).unwrap();
    assert_eq!(leader.leader.replica.published_offsets().high_watermark, 0);
    assert_eq!(sent(&mut stream), [None]);
}

#[tokio::test(start_paused = true)]
async fn only_frames_that_were_sent_can_be_confirmed() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let stream = start_distant(&leader, 1).await;
    assert_eq!(stream.confirm(1, &[], NOW.mono), Err(UnsentFrames));
}

/// The frames have records of other partitions, as far as the acknowledgements tell.
#[tokio::test(start_paused = true)]
async fn a_follower_that_works_through_a_full_window_is_not_silent() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let stream = start_distant(&leader, 1).await;
    for _ in 0..10 {
        leader.append("value", Acks::All);
    }
    let after = |seconds| NOW.mono.plus(Duration::from_secs(seconds));
    let check = |now| leader.leader.replica.isr_tick(now, LagLimits::of(&BrokerConfig::default()));
    for second in 1..=9 {
        advance(1000 * MS).await;
        stream.confirm(1, &[], after(second)).unwrap();
        assert_eq!(check(after(second)), None);
    }
    assert!(check(after(17)).is_some());
}

/// Eight batches fill a frame of a new stream.
#[tokio::test(start_paused = true)]
async fn a_full_frame_has_some_room_for_partitions_without_a_backlog() {
    let life = broker(1, &[truth(1, 0, &[1, 2])]);
    let (leader, _inbox) = StreamingLeader::new(&life);
    let mut stream = start_distant(&leader, 12).await;
    leader.append(&"a".repeat(32_000), Acks::Leader);
    let parts: Vec<_> = sent(&mut stream).into_iter().map(|parts| parts.unwrap().len()).collect();
    assert_eq!(parts, [10, 2]);
}

#[tokio::test]
async fn a_follower_outside_the_isr_exceeds_the_limit_of_a_partition() {
    let [life, mut follower] = [1, 2].map(|id| broker(id, &[truth(1, 0, &[1])]));
    let (leader, _inbox) = StreamingLeader::new(&life);
    leader.append("value", Acks::Leader);
    let mut fetchers = Fetchers::new(FetcherContext {
        me: BrokerId(2),
        broker_epoch: BrokerEpoch(2),
        leaders: leader.clone(),
        contact: leader.leader.contact.clone(),
        table: follower.table.clone(),
        clock: leader.leader.clock,
        settings: BrokerConfig::default().replication,
        catches_up_in_bulk: true,
    });
    while let Ok(change) = follower.roles.try_recv() {
        fetchers.role_changed(&change);
    }
    reaches(&follower, 1).await;
    assert_eq!(leader.fetched.lock()[0].partitions[0].partition_max_bytes, 10 << 20);
}
