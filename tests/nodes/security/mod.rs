//! TLS, logins, tokens and ACLs.

mod access;
pub mod logins;
pub mod rights;
pub mod tokens;
