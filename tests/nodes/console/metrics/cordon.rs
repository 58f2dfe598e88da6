//! The metrics of cordoned log directories.

use super::Monitored;
use crate::fixtures::user::User;

#[test]
#[ignore = "slow"]
fn metrics_show_cordoned_directories() {
    let monitored = Monitored::start();
    let user = User::of(&monitored.cluster.bootstrap());
    for (change, expected) in [("cordoned.log.dirs=*", 1.0), ("--reset cordoned.log.dirs", 0.0)] {
        user.drave(&format!("config set node 1 {change}")).ok();
        monitored.until("kafka_log_logmanager_cordonedlogdirectorycount", |value| value == expected);
        let mut samples = monitored.scrape(1, "/metrics");
        samples.retain(|series, _| series.starts_with("kafka_log_logmanager_logdirectorycordoned{"));
        assert_eq!(Vec::from_iter(samples.into_values()), [expected]);
    }
}
