//! The `drave` commands work with a broker of Apache Kafka.

use crate::cli::command_line::follow_the_quick_start;
use crate::cli::troubleshooting_page::follow_the_page;
use crate::queues::share_commands::finish_jobs;
use crate::support::kafka::LocalKafka;

#[test]
#[ignore = "slow, needs Kafka broker"]
fn the_documented_commands_work_with_kafka() {
    let kafka = LocalKafka::start();
    follow_the_quick_start(&kafka.address());
}

#[test]
#[ignore = "slow, needs Kafka broker"]
fn the_commands_of_the_page_work_with_kafka() {
    let kafka = LocalKafka::start();
    follow_the_page(&kafka.address(), true);
}

#[test]
#[ignore = "slow, needs Kafka broker"]
fn a_share_group_finishes_the_jobs_of_kafka() {
    let kafka = LocalKafka::start();
    finish_jobs(&kafka.address());
}
