//! ISR changes between a leader and the controller.

use super::*;

/// Accepts each change, and returns an image that the partitions have not applied.
struct UnappliedImage(Arc<Mutex<Vec<IsrChange>>>, u64);

impl AlterIsr for UnappliedImage {
    async fn alter(&self, changes: Vec<(TopicPartition, IsrChange)>) -> Result<isr::IsrResponse, ErrorCode> {
        self.0.lock().extend(changes.iter().map(|(_, change)| change.clone()));
        Ok(accepted(&changes, self.1))
    }

    async fn hand_over(&self, _: Vec<FailedLog>) -> Result<(), ErrorCode> {
        panic!("no disk hangs")
    }
}

fn accepted(changes: &[(TopicPartition, IsrChange)], image_index: u64) -> isr::IsrResponse {
    let answers = changes.iter().map(|(_, change)| Ok(change.partition_epoch.next())).collect();
    isr::IsrResponse { answers, image_index }
}

/// Accepts each change, but loses the first response.
struct LostResponse(Arc<Mutex<Vec<IsrChange>>>);

impl AlterIsr for LostResponse {
    async fn alter(&self, changes: Vec<(TopicPartition, IsrChange)>) -> Result<isr::IsrResponse, ErrorCode> {
        let mut proposed = self.0.lock();
        proposed.extend(changes.iter().map(|(_, change)| change.clone()));
        if proposed.len() == 1 {
            return Err(ErrorCode::RequestTimedOut);
        }
        Ok(accepted(&changes, 0))
    }

    async fn hand_over(&self, _: Vec<FailedLog>) -> Result<(), ErrorCode> {
        panic!("no disk hangs")
    }
}

#[tokio::test]
async fn an_isr_expansion_survives_a_lost_response() {
    let truths = [truth(1, 0, &[1, 2])];
    let mut brokers = [1, 2, 3].map(|id| broker(id, &truths));
    let (leader, inbox) = lead(&brokers[0]);
    let proposed = Arc::default();
    let table = brokers[0].table.clone();
    let lag = Duration::from_secs(30);
    let keeper = IsrManager::new(
        LostResponse(Arc::clone(&proposed)),
        inbox,
        table,
        leader.clock,
        LagLimits::both(lag),
    );
    let keeper = tokio::spawn(keeper.run());
    let _fetchers = [follow(2, &mut brokers[1], &leader), follow(3, &mut brokers[2], &leader)];
    until(|| proposed.lock().len() >= 2).await;
    let proposed = proposed.lock().clone();
    assert_eq!(proposed[0].isr, [(1, 1), (2, 2), (3, 3)].map(registered));
    assert_eq!(proposed[0], proposed[1]);
    keeper.abort();
}

/// A suspended leader answers no fetches, so its followers only seem to lag.
#[tokio::test(start_paused = true)]
async fn a_suspended_leader_does_not_shrink_the_isr() {
    let truths = [truth(1, 0, &[1, 2])];
    let mut brokers = [1, 2].map(|id| broker(id, &truths));
    let (leader, inbox) = lead(&brokers[0]);
    let proposed = Arc::default();
    let lag = Duration::from_secs(2);
    let keeper = IsrManager::new(
        LostResponse(Arc::clone(&proposed)),
        inbox,
        brokers[0].table.clone(),
        leader.clock,
        LagLimits::both(lag),
    );
    let keeper = tokio::spawn(keeper.run());
    let _fetchers = follow(2, &mut brokers[1], &leader);
    for end in 1..10 {
        leader.replica.append_as_coordinator(batch("value"), None, LeaderEpoch(0), NOW).unwrap();
        tokio::time::advance(2 * lag).await;
        while brokers[1].replica(TOPIC).published_offsets().log_end != end {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    assert_eq!(*proposed.lock(), []);
    keeper.abort();
}

/// A decision takes effect only after the partitions have applied its image. If they do not apply it in time, the
/// proposal is repeated.
#[tokio::test(start_paused = true)]
async fn an_isr_decision_takes_effect_after_its_image_is_applied() {
    let assigned = truth(1, 0, &[1]);
    let mut brokers = [1, 2].map(|id| broker(id, std::slice::from_ref(&assigned)));
    let (leader, inbox) = lead(&brokers[0]);
    let proposed = Arc::default();
    let newer = assigned.image(7);
    let controller = UnappliedImage(Arc::clone(&proposed), newer.applied.index);
    let lag = Duration::from_secs(30);
    let keeper =
        IsrManager::new(controller, inbox, brokers[0].table.clone(), leader.clock, LagLimits::both(lag));
    let keeper = tokio::spawn(keeper.run());
    let _fetchers = follow(2, &mut brokers[1], &leader);
    let repeated = async {
        while proposed.lock().len() < 2 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), repeated).await.expect("the proposal is repeated");
    let change = proposed.lock()[0].clone();
    assert!(leader.replica.is_isr_pending(&change), "no decision has taken effect");
    brokers[0].reconciler.reconcile(newer, NOW);
    let decided = async {
        while leader.replica.is_isr_pending(&change) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), decided).await.expect("the decision takes effect");
    keeper.abort();
}
