//! The metrics of mirrors.

use super::Monitored;
use crate::fixtures::user::User;
use crate::support::broker::Broker;

#[test]
#[ignore = "slow"]
fn metrics_show_the_lag_and_stopped_partitions() {
    let (mut source, mut monitored) = (Broker::start(&[]), Monitored::prepare());
    monitored.cluster.begin();
    let (old, new) = (User::of(&source.address()), User::of(&monitored.cluster.bootstrap()));
    let series = |name| format!(r#"drave_mirror_{name}{{mirror="m",topic="t"}}"#);
    old.drave("topic create t -p 1").ok();
    new.follow(&old);
    new.drave("mirror pause m").ok();
    new.await_text("status", "paused");
    old.write("t", 0..3);
    monitored.until(&series("lag_records"), |value| value == 3.0);
    source.kill9();
    new.drave("mirror resume m").ok();
    monitored.until(&series("stopped_partitions"), |value| value == 1.0);
    monitored.until(&series("lag_seconds"), |value| value > 5.0);
}
