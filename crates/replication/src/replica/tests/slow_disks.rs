//! Disks that hang or are slow: the handover of a leader, and the limits for followers.

use super::*;
use crate::partition::tests::first_read;
use futures_util::FutureExt;
use tokio::time::{Instant, sleep};

const STEP: Duration = Duration::from_millis(100);

/// Notes the requests, and decides none of the ISR changes.
#[derive(Clone, Default)]
struct Controller {
    isr_changes: Arc<Mutex<Vec<IsrChange>>>,
    handovers: Arc<Mutex<Vec<FailedLog>>>,
}

impl AlterIsr for Controller {
    async fn alter(&self, changes: Vec<(TopicPartition, IsrChange)>) -> Result<isr::IsrResponse, ErrorCode> {
        self.isr_changes.lock().extend(changes.into_iter().map(|(_, change)| change));
        Err(ErrorCode::RequestTimedOut)
    }

    async fn hand_over(&self, logs: Vec<FailedLog>) -> Result<(), ErrorCode> {
        self.handovers.lock().extend(logs);
        Ok(())
    }
}

/// Broker 1 leads, and its commits are held. The test plays the followers.
struct SlowLeader {
    life: BrokerProcess,
    leader: Leader,
    controller: Controller,
}

impl SlowLeader {
    fn new(isr: &[i32]) -> SlowLeader {
        let life = broker(1, &[truth(1, 0, isr)]);
        let ((leader, inbox), controller) = (lead(&life), Controller::default());
        let limits = LagLimits::of(&BrokerConfig::default());
        tokio::spawn(
            IsrManager::new(controller.clone(), inbox, life.table.clone(), leader.clock, limits).run(),
        );
        append(&leader.replica, "in place").unwrap();
        life.pace(CommitPace::Held);
        let slow = SlowLeader { life, leader, controller };
        isr[1..].iter().for_each(|id| slow.acknowledge(*id, 1));
        slow
    }

    fn acknowledge(&self, id: i32, offset: Offset) {
        let (from, broker_epoch) = registered((id, id.into()));
        let wanted = ReadPosition { offset, ..first_read().wanted };
        let read = FollowerRead { from, broker_epoch, wanted, ..first_read() };
        self.leader.replica.read_as_follower(read, self.leader.clock.mono()).found.unwrap();
    }

    fn has_asked_nothing(&self) -> bool {
        self.controller.isr_changes.lock().is_empty() && self.controller.handovers.lock().is_empty()
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_disk_hangs_hands_over_and_sends_its_producers_away() {
    let slow = SlowLeader::new(&[1, 2, 3]);
    let (replica, begun) = (&slow.leader.replica, Instant::now());
    let appended = replica.append(LeaderAppend { records: record("a"), acks: Acks::All }, NOW).unwrap();
    let mut commit = replica.published().clone().wait_for_commit(2, LeaderEpoch(0));
    [2, 3].into_iter().for_each(|id| slow.acknowledge(id, 2));
    assert_eq!(appended.pending.unwrap().await, Err(ErrorCode::NotLeaderOrFollower));
    assert!((1500..=2000).contains(&begun.elapsed().as_millis()), "{:?}", begun.elapsed());
    assert_eq!(append(replica, "b"), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!((&mut commit).now_or_never(), None, "a coordinator's write may still be committed");
    sleep(Duration::from_secs(10)).await;
    let log = FailedLog { topic: TOPIC, partition: 0, leader_epoch: LeaderEpoch(0), waits: true };
    assert_eq!(*slow.controller.handovers.lock(), [log]);

    // The controller has found no successor, and the disk responds again.
    slow.life.commit();
    assert_eq!(commit.await, Ok(()));
    assert_eq!(append(replica, "b"), Ok(2));
}

#[tokio::test(start_paused = true)]
async fn a_leader_stays_unless_enough_followers_are_ahead() {
    for (isr, ahead) in [(&[1, 2][..], &[2][..]), (&[1, 2, 3], &[2]), (&[1, 2, 3], &[])] {
        let slow = SlowLeader::new(isr);
        append(&slow.leader.replica, "a").unwrap();
        ahead.iter().for_each(|id| slow.acknowledge(*id, 2));
        sleep(Duration::from_secs(20)).await;
        assert!(slow.has_asked_nothing(), "{isr:?}, {ahead:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_disk_hangs_leaves_the_isr() {
    let slow = SlowLeader::new(&[1, 2, 3]);
    append(&slow.leader.replica, "a").unwrap();
    slow.life.commit();
    slow.acknowledge(2, 2);
    sleep(Duration::from_millis(2600)).await;
    assert_eq!(slow.controller.isr_changes.lock()[0].isr, [(1, 1), (2, 2)].map(registered));
}

/// From one moment on, each disk completes a commit every 4 s, while a producer appends all the time. At best, a
/// follower's commit covers the latest record, and at worst those from before its last one.
#[tokio::test(start_paused = true)]
async fn equally_slow_disks_change_nothing() {
    const COMMIT_STEPS: usize = 40;
    for (phase, is_late) in [(0, false), (5, false), (20, false), (0, true), (20, true), (39, true)] {
        let slow = SlowLeader::new(&[1, 2, 3]);
        let mut last_end = 1;
        for step in 0..5 * COMMIT_STEPS {
            let end = append(&slow.leader.replica, "value").unwrap() + 1;
            let has_completed = step >= COMMIT_STEPS;
            if has_completed && step % COMMIT_STEPS == 0 {
                slow.life.commit();
            }
            if step % COMMIT_STEPS == phase {
                let begun_at = std::mem::replace(&mut last_end, end);
                let durable = if is_late { begun_at } else { end };
                [2, 3].into_iter().filter(|_| has_completed).for_each(|id| slow.acknowledge(id, durable));
            }
            sleep(STEP).await;
            assert!(slow.has_asked_nothing(), "phase {phase}, step {step}");
        }
    }
}
