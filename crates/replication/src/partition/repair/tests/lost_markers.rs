//! Accepted losses within transactions, after a crash that leaves no transaction index.

use super::replicas::Replicas;
use crate::partition::checkpoint;
use storage::checkpoint::OffsetFile;

/// Damages batches of all replicas, and accepts the loss. Returns the number of transactions in the prompt.
async fn lose(words: &str, offsets: &[i64], damage: fn(&mut [u8])) -> (Replicas, usize) {
    let mut all = Replicas::with("delete", words);
    for node in &mut all.0 {
        let files = [OffsetFile::RecoveryPoint, OffsetFile::HighWatermark];
        checkpoint::write(&node.process().table, &node.replica().dir(), &files).unwrap();
        node.process().expire_journal();
        node.lose_power();
        for offset in offsets {
            let (path, bytes) = node.find(*offset);
            node.disk.damage(&path, |file| damage(&mut file[bytes.clone()]));
        }
        node.start();
    }
    all.repair().await;
    let in_doubt = all.0[0].replica().transactions_in_doubt().unwrap();
    assert!(in_doubt.iter().all(|found| *found == (1, 0..1)), "{in_doubt:?}");
    all.0[0].accept_loss(false);
    assert_eq!(all.repair().await, []);
    (all, in_doubt.len())
}

fn flip(batch: &mut [u8]) {
    batch[batch.len() - 1] ^= 1;
}

fn erase(batch: &mut [u8]) {
    batch.fill(0);
}

#[tokio::test]
async fn a_transaction_is_aborted_only_if_the_prompt_lists_it() {
    for (words, damage, listed, expected) in [
        ("+a=1 b,c=1 +d=1 commit", flip as fn(&mut [u8]), 0, "0:a=1 3:d=1"),
        ("+a=1 b=1 commit c=1", erase, 0, "0:a=1 3:c=1"),
        ("+a=1 b=1 abort c=1", flip, 0, "3:c=1"),
        ("+a=1 abort +b=1 commit", flip, 1, "2:b=1"),
    ] {
        let (all, in_doubt) = lose(words, &[1], damage).await;
        assert_eq!(in_doubt, listed, "{words}");
        all.0.iter().for_each(|node| assert_eq!(node.records().join(" "), expected, "{words}"));
    }
}

#[tokio::test]
async fn a_transaction_that_may_be_open_is_left_to_its_coordinator() {
    let (all, in_doubt) = lose("+a=1 b=1 c=1", &[1], erase).await;
    assert_eq!((in_doubt, all.0[0].records().len()), (1, 0));
    all.0[0].append("commit");
    assert_eq!(all.0[0].records(), ["0:a=1", "2:c=1"]);
}

#[tokio::test]
async fn the_rewrite_for_one_loss_keeps_the_evidence_about_the_next() {
    let (all, in_doubt) = lose("a=1 +b=1 c,d=1 commit", &[2, 0], flip).await;
    assert_eq!((in_doubt, all.0[0].records()), (0, vec!["1:b=1".to_owned()]));
}
