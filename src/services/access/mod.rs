//! The security of connections.

pub mod node_security;
pub mod tls_files;
