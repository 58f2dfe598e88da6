//! TLS, logins, tokens and ACLs.

mod access;
mod kerberos;
pub mod logins;
pub mod rights;
pub mod tokens;
