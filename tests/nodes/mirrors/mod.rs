//! Mirrors between real processes.

mod commands;
mod interruptions;
mod lifecycle;
mod link;
mod old_source;
mod progress;
mod records;
mod security;
mod settings;
mod transitions;
mod traps;

use crate::fixtures::mirrors::SMALL;
use crate::fixtures::user::User;
use crate::support::broker::Broker;

fn node() -> (Broker, User) {
    let broker = Broker::start(&SMALL);
    let user = User::of(&broker.address());
    (broker, user)
}
