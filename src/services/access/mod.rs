//! Permissions and the security of connections.

pub mod acls;
pub(super) mod copy_permission;
pub mod node_security;
pub mod tls_files;
