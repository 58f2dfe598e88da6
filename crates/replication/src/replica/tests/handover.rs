//! Partitions outside the ISR beside others of the same leader.

use super::*;
use std::collections::BTreeSet;
use tokio::time::sleep;

type Requested = Mutex<BTreeSet<i32>>;

/// A leader without records. Keeps the partitions of the last request on each open connection.
#[derive(Clone, Default)]
struct QuietLeader(Arc<Mutex<Vec<Weak<Requested>>>>);

struct QuietConnection(Arc<Requested>);

impl QuietLeader {
    fn partitions_by_connection(&self) -> Vec<Vec<i32>> {
        let open = Vec::from_iter(self.0.lock().iter().filter_map(Weak::upgrade));
        let mut all = Vec::from_iter(open.iter().map(|it| Vec::from_iter(it.lock().iter().copied())));
        all.sort();
        all
    }
}

impl LeaderConnections for QuietLeader {
    type Connection = QuietConnection;
    fn connect(&self, _to: BrokerId) -> Option<QuietConnection> {
        let partitions = Arc::default();
        self.0.lock().push(Arc::downgrade(&partitions));
        Some(QuietConnection(partitions))
    }
}

impl LeaderConnection for QuietConnection {
    async fn call(
        &mut self,
        _: i16,
        _: i16,
        mut body: Bytes,
        _: Duration,
        _: OnProgress<'_>,
    ) -> Option<Bytes> {
        // The responses grant no session, so each request names all partitions.
        let request = FetchRequest::decode(&mut body, VERSION).unwrap();
        let requested = request.topics.iter().flat_map(|topic| &topic.partitions);
        *self.0.lock() = requested.map(|partition| partition.partition).collect();
        sleep(Duration::from_millis(100)).await;
        let frame = FetchReply::default().encode(0, VERSION);
        Some(transport::wire::RecordChunks(frame.0).read().unwrap().slice(HEADER..))
    }
}

/// Broker 2 is always in the ISR of partition 0.
struct Scene {
    follower: BrokerProcess,
    leader: QuietLeader,
    fetchers: Fetchers<QuietLeader>,
    changes: i32,
}

impl Scene {
    fn new() -> Scene {
        let (mut follower, leader) = (broker(2, &[]), QuietLeader::default());
        let fetchers = follow_by(leader.clone(), Arc::default(), Clock::start(), 2, &mut follower);
        Scene { follower, leader, fetchers, changes: 0 }
    }

    /// Changes partition 1, and returns the partitions of each connection some seconds later.
    async fn after(&mut self, seconds: u64, leader: i32, epoch: i32, isr: &[i32]) -> Vec<Vec<i32>> {
        self.changes += 1;
        let mut image = (*truth(1, 0, &[1, 2]).image(self.changes as usize)).clone();
        let second =
            DecidedPartition { partition_epoch: PartitionEpoch(self.changes), ..truth(leader, epoch, isr) };
        let second = second.image(0).topics.by_id(TOPIC).unwrap().partition(0).unwrap().clone();
        let partition = PartitionImage { index: 1, ..PartitionImage::clone(&second) };
        image.apply_all(&[Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition })]).unwrap();
        self.follower.reconciler.reconcile(Arc::new(image), NOW);
        while let Ok(change) = self.follower.roles.try_recv() {
            self.fetchers.role_changed(&change);
        }
        sleep(Duration::from_secs(seconds)).await;
        self.leader.partitions_by_connection()
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_has_another_connection_while_it_is_outside_the_isr() {
    let mut scene = Scene::new();
    assert_eq!(scene.after(3, 1, 0, &[1, 2]).await, [[0, 1]]);
    assert_eq!(scene.after(3, 1, 0, &[1]).await, [[0], [1]]);
    assert_eq!(scene.after(1, 1, 1, &[1]).await, [[0], [1]], "a new epoch of the same leader");
    assert_eq!(scene.after(3, 1, 1, &[1, 2]).await, [[0, 1]]);
    assert_eq!(
        tokio::runtime::Handle::current().metrics().num_alive_tasks(),
        1,
        "the second fetcher has ended"
    );
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_returns_to_the_isr_at_once_keeps_its_connection() {
    let mut scene = Scene::new();
    for isr in [&[1][..], &[1, 2], &[1], &[1, 2]] {
        assert_eq!(scene.after(1, 1, 0, isr).await, [[0, 1]]);
    }
    assert_eq!(scene.leader.0.lock().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_role_reaches_a_partition_that_was_handed_over() {
    let mut scene = Scene::new();
    assert_eq!(scene.after(3, 1, 0, &[1]).await, [[0], [1]]);
    assert_eq!(scene.after(1, 2, 1, &[2]).await, [[0]]);
}
