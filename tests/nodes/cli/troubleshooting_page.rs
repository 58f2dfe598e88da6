//! Runs the commands of docs/operate/troubleshooting.md, and of the pages that it leads to, as they are written.

use crate::fixtures::user::User;
use crate::support::broker::Broker;

const PAGES: &str = concat!(
    include_str!("../../../docs/operate/troubleshooting.md"),
    include_str!("../../../docs/use/find-and-copy.md"),
    include_str!("../../../docs/operate/deleted-topics.md"),
    include_str!("../../../docs/operate/repair.md"),
);

/// Commands that a cluster of Apache Kafka cannot serve.
const ONLY_DRAVE: &[&str] = &[
    "drave check",
    "drave client list",
    "drave status --delays",
    "drave topic restore",
    "drave topic set orders drave.deletion.protection",
];

pub fn follow_the_page(address: &str, is_kafka: bool) {
    let user = User::of(address);
    for topic in ["orders", "old-orders"] {
        user.drave(&format!("topic create {topic}")).ok();
        user.run("drave", &["produce", topic], "apples\npears\n").ok();
    }
    user.drave("group seek readers --topic orders --to start --yes").ok();
    for block in PAGES.split("```sh\n").skip(1) {
        for line in block.split("```").next().unwrap().lines() {
            let output = user.run("sh", &["-c", line], "");
            let is_refused = is_kafka && ONLY_DRAVE.iter().any(|command| line.starts_with(command));
            if is_refused {
                output.failed()
            } else {
                output.ok()
            };
        }
    }
}

#[test]
fn the_commands_of_the_page_work() {
    follow_the_page(&Broker::start(&[]).address(), false);
}
