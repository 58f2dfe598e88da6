//! TLS, logins, tokens and ACLs.

mod access;
mod kerberos;
pub mod logins;
mod renewal;
mod revocation;
pub mod rights;
pub mod tokens;
