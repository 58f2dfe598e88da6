//! TLS, logins, tokens and ACLs.

mod access;
mod kerberos;
pub mod logins;
mod renewal;
pub mod rights;
pub mod tokens;
