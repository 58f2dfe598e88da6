//! Runs the commands of docs/concepts/questions.md, and compares their output.

use crate::fixtures::user::follow;
use crate::support::broker::Broker;

#[test]
fn the_commands_of_the_page_show_the_answers() {
    follow(include_str!("../../../docs/concepts/questions.md"), &Broker::start(&[]).address());
}
