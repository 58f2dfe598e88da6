//! Limits on rates: the quotas of clients, and the throttles of replication.
//!
//! ```text
//!   QuotaRules ──► ClientQuotas ──► QuotaBucket, one for all clients that share a quota
//!                       │                  │
//!                       └──► ClientPace ◄──┘   of a connection: when to receive its next request
//! ```

mod bucket;
mod clients;
mod disk_turn;
mod pace;
mod rules;
mod throttle;

pub use clients::{ClientLimits, ClientQuotas, QuotaBucket, WaitingClients};
pub use disk_turn::{disk_turn, disk_turn_within};
pub use pace::ClientPace;
pub use rules::{EntityName, QuotaEntity, QuotaKind, QuotaRules};
pub use throttle::{Throttle, Throttles};
