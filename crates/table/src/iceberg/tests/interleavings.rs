//! Simulates two committers and a cleaner in every order of their requests, up to a number of preemptions. The cleaner
//! has no grace period, as if the others had been frozen for it.

use super::super::SnapshotHistory;
use super::super::cleaner::clean;
use super::bucket::{Objects, StepBucket};
use super::{HOUR, Writer};
use crate::error::TableResult;
use common::types::Wall;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::task::{Context, Waker};
use storage::sync::Mutex;
use tokio::task::coop::unconstrained;

type Actor = fn(&StepBucket) -> BoxFuture<'_, TableResult<()>>;

const MERGING: Actor = |bucket| merging_committer(bucket).boxed();
const PLAIN: Actor = |bucket| plain_committer(bucket).boxed();
const CLEANER: Actor = |bucket| cleaner(bucket).boxed();

/// Each commit expires all snapshots but the one before it.
fn time(writer: &Writer) -> i64 {
    2 * HOUR * writer.log.current.number as i64
}

/// A committer must not take anything but a commit for one: replicas delete records on its word.
fn assert_committed(writer: &Writer, bucket: &StepBucket) {
    let current = &writer.log.current;
    assert_eq!(bucket.0.lock().commits[&current.number].0, current.metadata.to_json(SnapshotHistory::Real));
    assert_eq!(writer.rows(), current.progress.position(0).0 as u64);
}

/// Commits a round while its merge is running.
async fn merging_committer(bucket: &StepBucket) -> TableResult<()> {
    let mut writer = Writer::load(bucket).await?;
    assert_committed(&writer, bucket);
    let (merging_for, merged) = (writer.log.current.number + 1, writer.convert_again().await);
    for _ in 0..2 {
        let mut draft = writer.round(1, time(&writer)).await;
        draft.merging_for = Some(merging_for);
        writer.log.commit(draft).await?;
        assert_committed(&writer, bucket);
    }
    if let Some(merged) = merged {
        writer.replace(merged, time(&writer)).await?;
        assert_committed(&writer, bucket);
    }
    Ok(())
}

async fn plain_committer(bucket: &StepBucket) -> TableResult<()> {
    let mut writer = Writer::load(bucket).await?;
    if let Some(merged) = writer.convert_again().await {
        writer.replace(merged, time(&writer)).await?;
    }
    writer.append(1, time(&writer)).await?;
    assert_committed(&writer, bucket);
    Ok(())
}

async fn cleaner(bucket: &StepBucket) -> TableResult<()> {
    let writer = Writer::load(bucket).await?;
    clean(&writer.files, &writer.log.current, Wall::from_unix_ms(i64::MAX)).await.map(drop)
}

/// Takes the choices of `path`, and the first ones after it. Returns each choice with the number of its alternatives.
async fn run(
    start: &Objects,
    actors: &[Actor],
    path: &[(usize, usize)],
    mut preemptions: usize,
) -> Vec<(usize, usize)> {
    let bucket = StepBucket(Arc::new(Mutex::new(start.clone())));
    let mut actors = Vec::from_iter(actors.iter().map(|actor| actor(&bucket)));
    let mut context = Context::from_waker(Waker::noop());
    actors.iter_mut().for_each(|actor| assert!(actor.poll_unpin(&mut context).is_pending()));
    let (mut choices, mut is_running) = (vec![], false);
    while !actors.is_empty() {
        let options = if is_running && preemptions == 0 { 1 } else { actors.len() };
        let choice = path.get(choices.len()).map_or(0, |(choice, _)| *choice);
        choices.push((choice, options));
        preemptions -= usize::from(is_running && choice > 0);
        actors.swap(0, choice);
        is_running = actors[0].poll_unpin(&mut context).is_pending();
        if !is_running {
            drop(actors.remove(0));
        }
    }
    drop(actors);
    let last = Writer::load(&bucket).await.unwrap();
    assert_committed(&last, &bucket);
    assert_eq!(bucket.0.lock().commits.keys().max(), Some(&last.log.current.number));
    assert!(
        last.rows() > 8 || last.log.current.contents.totals().files == 1,
        "no committer has got anywhere"
    );
    choices
}

/// Returns the number of interleavings.
async fn explore(actors: &[Actor], preemptions: usize) -> usize {
    let bucket = StepBucket::default();
    let mut writer = Writer::load(&bucket).await.unwrap();
    for _ in 0..8 {
        writer.append(1, time(&writer)).await.unwrap();
    }
    cleaner(&bucket).await.unwrap();
    let (start, mut path, mut count) = (bucket.0.lock().clone(), vec![], 0);
    loop {
        (path, count) = (unconstrained(run(&start, actors, &path, preemptions)).await, count + 1);
        while path.pop_if(|(choice, options)| *choice + 1 == *options).is_some() {}
        let Some((choice, _)) = path.last_mut() else { return count };
        *choice += 1;
    }
}

#[tokio::test(start_paused = true)]
async fn no_commit_lacks_a_file_or_repeats_a_row_after_one_preemption() {
    assert!(explore(&[MERGING, PLAIN, CLEANER], 1).await > 100);
}

/// The actors run in pairs, because all three together take more than eight minutes.
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn no_commit_lacks_a_file_or_repeats_a_row_after_two_preemptions() {
    for pair in [[MERGING, PLAIN], [MERGING, CLEANER], [PLAIN, CLEANER]] {
        assert!(explore(&pair, 2).await > 100);
    }
}
