//! The metrics of automatic balancing.

use super::Monitored;
use crate::fixtures::balancer::{FAST, SLOW, fill};
use crate::fixtures::user::User;
use crate::support::cluster::BROKER;

#[test]
#[ignore = "slow"]
fn metrics_show_the_work_left() {
    let mut monitored = Monitored::prepare();
    monitored.cluster.begin();
    let user = User::of(&monitored.cluster.bootstrap());
    fill(&user, "t", 3, &[3; 4]);
    user.drave(&format!("{SLOW} drave.balancer.enable=true drave.balancer.max.moves=1")).ok();
    monitored.cluster.join(BROKER);
    let all =
        ["running_moves", "planned_moves", "remaining_bytes"].map(|name| format!("drave_balancer_{name}"));
    all.iter().for_each(|series| monitored.until(series, |value| value > 0.0));
    user.drave(FAST).ok();
    monitored.until(&all[2], |value| value == 0.0);
}
