//! Gets tokens from an identity provider, for commands, mirrors and the console.
//!
//! ```text
//!   Dialer ─────► TokenClient ──┬─► a token file
//!                               ├─► request_tokens: client credentials
//!                               └─► TokenFile ─► request_tokens: refresh
//!   drave login ─► DeviceLogin ───► TokenFile
//!   console ─────► CodeLogin ─────► request_tokens: authorization code, refresh
//! ```
//! Each grant is one form and one JSON response over [`HttpClient`](crate::http::HttpClient). The `oauth2` crate would
//! replace only those: it has no discovery, no ID tokens and no renewal, and would need an adapter for that client.

mod code_login;
mod device_login;
mod provider;
#[cfg(test)]
mod tests;
mod token_client;
mod token_file;

pub use code_login::CodeLogin;
pub use device_login::DeviceLogin;
pub use provider::{IssuedTokens, ProviderEndpoints, ProviderError, RENEWAL_POINT};
pub(crate) use token_client::TokenClient;
pub use token_client::{TokenUnavailable, access_token};
pub use token_file::{TokenFile, finish_rotation, finish_rotation_blocking};
