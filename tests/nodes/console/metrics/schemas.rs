//! The metrics of the schema registry.

use super::Monitored;
use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::user::User;

#[test]
#[ignore = "slow"]
fn metrics_count_schemas_and_requests() {
    let mut monitored = Monitored::prepare();
    (1..=3).for_each(|id| monitored.cluster.node(id).set(REGISTRY.0, REGISTRY.1));
    monitored.cluster.begin();
    let user = User::of(&monitored.cluster.bootstrap());
    user.register("t-value", "int");
    user.drave("schema show 2").failed();
    for name in ["subjects", "schemas", "leader", "successful_requests_total", "failed_requests_total"] {
        monitored.until(&format!("drave_schema_registry_{name}"), |value| value >= 1.0);
    }
}
