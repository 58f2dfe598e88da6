//! Heartbeats without news. Scenarios and random tests check that a renewal has the result of the whole heartbeat.

use super::command::GroupCommand;
use super::driver::{Driver, config};
use crate::group::command::{ConsumerHeartbeat, SessionRenewal};
use crate::group::consumer::records::PartitionSet;
use crate::group::consumer::{JOIN_EPOCH, LEAVE_EPOCH};

/// The epoch of a group with its first member.
const EPOCH: i32 = 2;
const RENEWAL: SessionRenewal<'static> =
    SessionRenewal { group: "g", member: "a", epoch: EPOCH, instance: None };

fn beat(driver: &mut Driver, member: &str, epoch: i32) {
    let joins = epoch == JOIN_EPOCH;
    driver.command(GroupCommand::ConsumerHeartbeat(ConsumerHeartbeat {
        group: "g".into(),
        member: member.into(),
        epoch,
        instance: Some(format!("instance of {member}")),
        rebalance_timeout_ms: joins.then_some(60_000),
        topics: joins.then(|| ["t1".to_owned()].into()),
        owned: joins.then(PartitionSet::new),
        ..ConsumerHeartbeat::default()
    }));
}

/// A stable group with the member `a`.
fn stable_group() -> Driver {
    let mut driver = Driver::new(config());
    driver.set_topics(&["t1:2"]);
    beat(&mut driver, "a", JOIN_EPOCH);
    beat(&mut driver, "a", EPOCH);
    driver
}

fn renews(driver: &mut Driver, renewal: SessionRenewal<'_>) -> bool {
    let image = driver.image.lock().clone();
    driver.machine.renew_consumer_session(&renewal, &image, driver.now.mono).is_some()
}

#[test]
fn renewals_keep_a_member_in_its_group() {
    let mut driver = stable_group();
    let session = driver.config.consumer.session_timeout(None);
    let mut is_member_after = |time| {
        driver.wait(time);
        renews(&mut driver, RENEWAL)
    };
    assert!((0..5).all(|_| is_member_after(session / 2)));
    assert!(!is_member_after(session));
}

#[test]
fn only_a_member_in_its_epoch_renews_a_session() {
    let mut driver = stable_group();
    assert!(renews(&mut driver, SessionRenewal { instance: Some("instance of a"), ..RENEWAL }));
    for other in [
        SessionRenewal { group: "other", ..RENEWAL },
        SessionRenewal { member: "stranger", ..RENEWAL },
        SessionRenewal { instance: Some("other"), ..RENEWAL },
        SessionRenewal { epoch: EPOCH - 1, ..RENEWAL },
        SessionRenewal { epoch: LEAVE_EPOCH, ..RENEWAL },
    ] {
        assert!(!renews(&mut driver, other), "{other:?}");
    }
}

#[test]
fn a_join_that_the_log_has_refused_leaves_no_session() {
    let mut driver = stable_group();
    driver.refuse = 1;
    beat(&mut driver, "b", JOIN_EPOCH);
    assert!(renews(&mut driver, RENEWAL));
    assert!(!renews(&mut driver, SessionRenewal { member: "b", ..RENEWAL }));
}

#[test]
fn news_for_a_member_need_a_whole_heartbeat() {
    let changes: [fn(&mut Driver); 3] = [
        |driver| beat(driver, "b", JOIN_EPOCH),
        |driver| beat(driver, "a", LEAVE_EPOCH),
        |driver| driver.set_topics(&["t1:3"]),
    ];
    for change in changes {
        let mut driver = stable_group();
        change(&mut driver);
        for epoch in [EPOCH, EPOCH + 1] {
            assert!(!renews(&mut driver, SessionRenewal { epoch, ..RENEWAL }), "epoch {epoch}");
        }
    }
}
