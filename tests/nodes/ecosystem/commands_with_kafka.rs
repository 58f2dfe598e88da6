//! The `drave` commands work with a broker of Apache Kafka.

use crate::cli::bad_days_page::follow_the_page;
use crate::cli::command_line::PAGE;
use crate::fixtures::user::follow;
use crate::queues::share_commands::finish_jobs;
use crate::support::kafka::LocalKafka;

#[test]
#[ignore = "slow"]
fn the_documented_commands_work_with_kafka() {
    let Some(kafka) = LocalKafka::start() else { return };
    follow(PAGE, &kafka.address());
}

#[test]
#[ignore = "slow"]
fn the_commands_of_the_page_work_with_kafka() {
    let Some(kafka) = LocalKafka::start() else { return };
    follow_the_page(&kafka.address(), true);
}

#[test]
#[ignore = "slow"]
fn a_share_group_finishes_the_jobs_of_kafka() {
    let Some(kafka) = LocalKafka::start() else { return };
    finish_jobs(&kafka.address());
}
