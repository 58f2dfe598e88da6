//! How nodes and clients prove who they are: logins (`sasl`), key stores and certificates.
//!
//! `transport` uses this code while it opens a connection. No record passes through it, so the package is optimised
//! for size.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod authority;
pub mod certificate;
pub mod chain;
mod jks;
pub mod key_store;
mod pem;
mod private_key;
pub mod sasl;
pub mod verifier;
