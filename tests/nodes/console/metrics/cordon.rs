//! The metrics of cordoned log directories.

use super::Monitored;
use crate::fixtures::user::User;

#[test]
#[ignore = "slow"]
fn metrics_show_cordoned_directories() {
    let mut monitored = Monitored::prepare();
    monitored.cluster.begin();
    let user = User::of(&monitored.cluster.bootstrap());
    for (change, expected) in [("cordoned.log.dirs=*", 1.0), ("--reset cordoned.log.dirs", 0.0)] {
        user.drave(&format!("config set node 1 {change}")).ok();
        for name in ["cordonedlogdirectorycount", "logdirectorycordoned"] {
            monitored.until(&format!("kafka_log_logmanager_{name}"), |value| value == expected);
        }
    }
}
