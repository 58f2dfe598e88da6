//! Followers fetch from their leaders, and leaders maintain the ISR.
//!
//! ```text
//!   reconciler ── roles ──► Fetchers ──► fetcher, one task per leader ──► Fetch, or LeaderStream ──► leader
//!                                           └─ appends, truncates
//!
//!   followers' fetches ── proposals ──┐
//!   lagging followers ────────────────┴──► IsrManager ──► AlterPartition ──► controller
//! ```

mod backoff;
mod failing_fetches;
mod fetcher;
mod fetchers;
mod isr;
mod isr_log;
mod leader_connection;
mod leader_reachability;
mod leader_stream;
mod stalled_leaders;
#[cfg(test)]
mod tests;

pub use failing_fetches::FailingFetches;
pub use fetchers::{FetcherContext, Fetchers};
pub use isr::{AlterIsr, IsrManager, IsrProposals, IsrResponse, ProposalReceiver};
pub use leader_reachability::LeaderReachability;
pub use leader_stream::{FollowerConnection, FrameConfirmation, LeaderStream, UnsentFrames};
