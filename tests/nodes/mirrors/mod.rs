//! Mirrors between real processes.

mod lifecycle;
mod old_source;
mod security;
mod traps;

use crate::fixtures::mirrors::SMALL;
use crate::fixtures::user::User;
use crate::support::broker::Broker;

fn node() -> (Broker, User) {
    let broker = Broker::start(&SMALL);
    let user = User::of(&broker.address());
    (broker, user)
}
