//! TLS, logins, tokens and ACLs.

mod access;
mod kerberos;
pub mod logins;
mod renewal;
mod revocation;
mod revoked_logins;
pub mod rights;
pub mod single_sign_on;
pub mod tokens;
