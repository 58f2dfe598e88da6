//! TLS, logins, tokens and ACLs.

mod access;
pub mod logins;
mod rights;
pub mod tokens;
