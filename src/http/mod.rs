//! The HTTP server for metrics, the console and the schema registry, which register their routes with it.
//!
//! ```text
//!   listener ──► TLS, if the client begins with it ──► connection ──► HttpRoutes ──► handler ──► login, sessions
//! ```
//! It uses the certificate and the users of a Kafka listener, and has none of its own.

mod authorization;
mod body;
mod connection;
mod forwarded;
mod handshakes;
mod login;
mod query;
mod routes;
mod schema_registry;
mod server;
mod sessions;
mod single_sign_on;
mod sqs_host;
mod user_connection;

pub use authorization::admits_anonymous;
pub use body::{HttpBodyError, read_body};
pub use forwarded::{MalformedForwardedFor, forwarded_client, newest_first};
pub use handshakes::tls_for_browsers;
pub use login::{HttpLoginError, LoginMethod, Visitor, context, log_in};
pub use query::query_parameter;
pub use routes::{HttpRequest, HttpResponse, HttpRoutes, in_chunks, plain_text, with_type};
pub use schema_registry::serve_registry;
pub use server::{HttpBindError, HttpServer};
pub use sessions::{HttpUser, Sessions};
pub use single_sign_on::{SignInError, SignOnProvider};
pub use sqs_host::{SQS_LISTENER, SqsHost};
pub use user_connection::UserConnection;
