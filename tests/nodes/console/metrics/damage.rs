//! The metrics of damage, repair and the scrubber.

use super::Monitored;
use crate::fixtures::admin::place;
use crate::fixtures::user::User;
use crate::support::process::wait_until;
use crate::support::wire::{Wire, batch};
use std::fs;

#[test]
#[ignore = "slow"]
fn metrics_show_a_repair_and_an_accepted_loss() {
    let mut monitored = Monitored::start();
    let node = monitored.cluster.node(1);
    let address = node.address();
    let topics = [("replicated", &[1, 2][..]), ("alone", &[1])];
    for (topic, brokers) in topics {
        place(&address, topic, brokers, &[("retention.ms", "-1"), ("min.insync.replicas", "1")]);
        let mut wire = Wire::connect(&address);
        for _ in 0..3 {
            wait_until("a batch is written", || wire.produce(topic, 0, batch()).is_ok());
        }
    }
    node.terminate();
    for (topic, _) in topics {
        let segment = node.data().join(format!("{topic}-0/00000000000000000000.log"));
        let mut bytes = fs::read(&segment).unwrap();
        bytes[2 * batch().len() - 1] ^= 1;
        fs::write(&segment, bytes).unwrap();
    }
    node.set("drave.scrub.interval.ms", "2000");
    node.restart();

    let user = User::of(&address);
    wait_until("the status shows the repair and the loss", || {
        let shown = user.drave("status").out;
        shown.contains("warning: node 1 had a damaged replica") && shown.contains("accept-loss alone 0`")
    });
    monitored.until("drave_damaged_replicas", |value| value == 1.0);
    user.drave("partition accept-loss alone 0 --yes").ok();
    monitored.until("drave_damaged_replicas", |value| value == 0.0);
    monitored.until("drave_repair_lost_offsets_total", |value| value == 1.0);
    for series in [
        "drave_damage_findings_total",
        "drave_repair_files_total",
        "drave_repair_copied_bytes_total",
        "drave_scrub_bytes_total",
        "drave_scrub_last_pass_timestamp_seconds",
        r#"drave_problems{kind="damage",severity="warning"}"#,
    ] {
        monitored.until(series, |value| value > 0.0);
    }
    user.wait_for("status");
}
