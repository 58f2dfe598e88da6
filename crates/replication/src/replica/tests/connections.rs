//! Leaders that are silent, slow, or no longer followed.

use super::*;

#[tokio::test]
async fn a_silent_leader_is_unreachable_until_it_answers() {
    let truths = [truth(1, 0, &[1, 2])];
    let mut brokers = [1, 2].map(|id| broker(id, &truths));
    let (leader, _inbox) = lead(&brokers[0]);
    leader.is_silent.store(true, Ordering::Relaxed);
    let _fetchers = follow(2, &mut brokers[1], &leader);
    until(|| leader.contact.lost() == [BrokerId(1)]).await;
    let failing = || leader.contact.fetches.since(tokio::time::Instant::now());
    assert_eq!(failing(), [BrokerId(1)].into());
    leader.is_silent.store(false, Ordering::Relaxed);
    leader.replica.append_as_coordinator(batch("a"), None, LeaderEpoch(0), NOW).unwrap();
    reaches(&brokers[1], 1).await;
    assert!(leader.contact.lost().is_empty() && failing().is_empty());
}

#[tokio::test]
async fn replaced_disks_of_a_leader_leave_no_fetchers_behind() {
    let [life, mut follower] = [1, 2].map(|id| broker(id, &[truth(1, 0, &[1, 2])]));
    let (leader, _inbox) = lead(&life);
    let mut fetchers = follow(2, &mut follower, &leader);
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let before = tasks();
    for epoch in 1..4 {
        let mut image = (*truth(1, epoch, &[1, 2]).image(epoch as usize)).clone();
        let mut partition = PartitionImage::clone(image.topics.by_id(TOPIC).unwrap().partition(0).unwrap());
        partition.replicas[0].directory = Uuid::from_u128(10 + epoch as u128);
        image.apply_all(&[Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition })]).unwrap();
        follower.reconciler.reconcile(Arc::new(image), NOW);
        fetchers.role_changed(&follower.roles.try_recv().unwrap());
        assert_eq!(tasks(), before + 1);
        until(|| tasks() == before).await;
    }
}

/// Adds latency to each request.
#[derive(Clone)]
struct SlowLeader(Leader, Duration);

impl LeaderConnections for SlowLeader {
    type Connection = SlowLeader;
    fn connect(&self, _to: BrokerId) -> Option<SlowLeader> {
        Some(self.clone())
    }
}

impl LeaderConnection for SlowLeader {
    async fn call(
        &mut self,
        key: i16,
        version: i16,
        body: Bytes,
        timeout: Duration,
        report: OnProgress<'_>,
    ) -> Option<Bytes> {
        tokio::time::timeout(timeout, tokio::time::sleep(self.1)).await.ok()?;
        self.0.call(key, version, body, timeout, report).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetcher_makes_progress_under_repeated_commands() {
    let leading = broker(1, &[truth(1, 0, &[1])]);
    let (leader, _inbox) = lead(&leading);
    leader.replica.append(LeaderAppend { records: record("a"), acks: Acks::Leader }, NOW).unwrap();
    let mut follower = broker(2, &[truth(1, 0, &[1])]);
    let change = follower.roles.try_recv().unwrap();
    let slow = SlowLeader(leader.clone(), Duration::from_millis(50));
    let mut fetchers = follow_by(slow, Arc::default(), leader.clock, 2, &mut follower);
    for _ in 0..20 {
        fetchers.role_changed(&change);
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
    assert_eq!(follower.replica(TOPIC).published_offsets().log_end, 1);
}

#[tokio::test(start_paused = true)]
async fn a_follower_waits_longer_for_a_leader_whose_reads_take_seconds() {
    let [life, mut follower] = [1, 2].map(|id| broker(id, &[truth(1, 0, &[1])]));
    let (leader, _inbox) = lead(&life);
    for _ in 0..5 {
        leader.replica.append(LeaderAppend { records: record("a"), acks: Acks::Leader }, NOW).unwrap();
    }
    let slow = SlowLeader(leader.clone(), Duration::from_secs(5));
    let _fetchers = follow_by(slow, Arc::default(), leader.clock, 2, &mut follower);
    tokio::time::sleep(Duration::from_secs(40)).await;
    assert_eq!(follower.replica(TOPIC).published_offsets().log_end, 5);
}

/// Its first response arrives for ever. It counts the requests, and keeps the last report.
#[derive(Clone, Default)]
struct EndlessResponse(Arc<Mutex<(usize, Vec<i32>)>>);

impl LeaderConnections for EndlessResponse {
    type Connection = EndlessResponse;
    fn connect(&self, _to: BrokerId) -> Option<EndlessResponse> {
        Some(self.clone())
    }

    fn progress_reporter(&self, _to: BrokerId) -> leader_connection::ProgressReporter {
        let seen = self.0.clone();
        Box::new(move |progress| seen.lock().1 = progress.partitions().map(|at| at.partition).collect())
    }
}

impl LeaderConnection for EndlessResponse {
    async fn call(&mut self, _: i16, _: i16, _: Bytes, _: Duration, report: OnProgress<'_>) -> Option<Bytes> {
        self.0.lock().0 += 1;
        loop {
            tokio::time::sleep(Duration::from_millis(200)).await;
            report();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_partition_waits_for_a_long_response_and_is_reported_meanwhile() {
    let (mut follower, leader) = (broker(2, &[truth(1, 0, &[1, 2])]), EndlessResponse::default());
    let mut fetchers = follow_by(leader.clone(), Arc::default(), Clock::start(), 2, &mut follower);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let mut image = (*truth(1, 0, &[1, 2]).image(1)).clone();
    let first = image.topics.partition(TopicPartition { topic: TOPIC, partition: 0 }).unwrap();
    let partition = PartitionImage { index: 1, ..PartitionImage::clone(first) };
    image.apply_all(&[Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition })]).unwrap();
    follower.reconciler.reconcile(Arc::new(image), NOW);
    fetchers.role_changed(&follower.roles.try_recv().unwrap());
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(*leader.0.lock(), (1, vec![0, 1]));
}

/// Connects to broker 1, and keeps a weak reference to the last connection.
#[derive(Clone)]
struct TrackedConnection(Leader, Arc<Mutex<Weak<Leader>>>);

impl LeaderConnections for TrackedConnection {
    type Connection = Arc<Leader>;
    fn connect(&self, to: BrokerId) -> Option<Arc<Leader>> {
        let connection = (to == BrokerId(1)).then(|| Arc::new(self.0.clone()))?;
        *self.1.lock() = Arc::downgrade(&connection);
        Some(connection)
    }
}

impl LeaderConnection for Arc<Leader> {
    async fn call(
        &mut self,
        key: i16,
        version: i16,
        body: Bytes,
        timeout: Duration,
        report: OnProgress<'_>,
    ) -> Option<Bytes> {
        Leader::clone(self).call(key, version, body, timeout, report).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetcher_without_partitions_closes_its_connection() {
    let truths = [truth(1, 0, &[1, 2]), truth(2, 1, &[1, 2])];
    let [life, mut follower] = [1, 2].map(|id| broker(id, &truths[..1]));
    let (leader, _inbox) = lead(&life);
    let leaders = TrackedConnection(leader.clone(), Arc::default());
    leader.replica.append_as_coordinator(batch("a"), None, LeaderEpoch(0), NOW).unwrap();
    let mut fetchers = follow_by(leaders.clone(), leader.contact.clone(), leader.clock, 2, &mut follower);
    reaches(&follower, 1).await;
    assert!(leaders.1.lock().upgrade().is_some());
    follower.reconciler.reconcile(truths[1].image(1), NOW);
    while let Ok(change) = follower.roles.try_recv() {
        fetchers.role_changed(&change);
    }
    let disconnected = async {
        while leaders.1.lock().upgrade().is_some() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), disconnected).await.expect("the connection is closed");
}
