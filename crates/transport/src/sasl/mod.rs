//! SASL: how clients log in at a listener, and this node at others. Pure: no I/O.
//!
//! ```text
//!   SaslHandshake     the client chooses a mechanism        ─► Login::begin
//!   SaslAuthenticate  tokens, until the exchange is over    ─► Login::continue_with ─► plain, scram, oauth
//! ```
//! [`Login`] enforces the order of these requests for one connection, and the lifetime of the login (KIP-368).

mod client;
mod login;
mod oauth;
mod plain;
pub mod scram;
mod token;

pub use client::{ClientExchange, nonce};
pub use login::{Login, LoginStep, MechanismChoice, SaslServer, ScramAccount, ScramLogin, TokenOwner};
pub use oauth::{KeySetError, MIN_REFRESH, TokenError, TokenKeys};
pub use scram::{ScramCredential, ScramHash};
pub use token::DelegationTokenKey;

/// The principal of clients that have not identified themselves.
pub const ANONYMOUS: &str = "User:ANONYMOUS";
