//! HTTP for a node: routes that are messages, problem details, OpenAPI, health, status, metrics,
//! and a server that drains.
//!
//! [`Routes`] maps messages to paths; no other code is needed. [`serve`] listens on `PORT` and returns when
//! the process is asked to stop; [`Server`] has more options. [`StartupListener`] serves the port of a node
//! that is still starting.
//!
//! [`Routes::callers`] authenticates callers, and closes all routes to others. [`Routes::exports`] serves other
//! applications, which call it by [`HttpCalls`].
//!
//! The options of a request are headers:
//!
//! | header | on | effect |
//! |---|---|---|
//! | `Idempotency-Key` | commands | makes retries safe: one key is one command; 1 to 255 visible ASCII characters |
//! | `Catga-Position` | all | a session token from an earlier response: the reply is at least as recent; every response has one |
//! | `Catga-Read` | queries | `local`, `session` or `linearizable`, in place of the query's level, which is `linearizable` by default |
//! | `Prefer: wait=SECONDS` | all | how long the caller waits (RFC 7240), fractions allowed, at most 300; `Preference-Applied` has the value that counts |
//! | `If-None-Match` | queries | the `ETag` of an earlier reply: 304 if the reply is the same |
//! | `Prefer: respond-async` | sagas | waits 1 s, unless there is a `wait` |
//! | `traceparent`, `tracestate` | all | W3C trace context; an invalid one is ignored |
//! | `X-Correlation-Id` | all | a correlation id of the caller, cut to 255 bytes |
//! | `Content-Encoding` | commands | `gzip` or `deflate`; the limit of a body counts before and after decompression |
//!
//! The fields of a query are in the path and the query string: a list has one parameter for each item
//! (`?tag=a&tag=b`), an object is JSON. The fields of a command are in the path and the body. Unknown
//! parameters are ignored, because browsers, libraries and advertisers add some (`_`, `utm_source`). A
//! query that lacks a required field is rejected, and the error names the unknown parameters. A query with
//! `#[serde(deny_unknown_fields)]` is rejected for any of them.
//!
//! A response has `Catga-Visible: false` if the views of this node do not show its effect yet. Every error
//! is a problem document (RFC 9457), unless the program has a [body of its own](Routes::error_body);
//! `docs/reference/faults.md` explains each one.
//!
//! A saga that has not answered within the wait gives 202 and a `Location`, where its caller gets the answer.
//!
//! This crate does not depend on the cluster: the node forwards what must run elsewhere.

mod admin;
mod auth;
mod base;
mod calls;
mod connections;
mod error;
mod observer;
mod openapi;
mod request;
mod response;
mod routes;
mod schema;
mod server;

pub use auth::access::Caller;
pub use auth::admin_token::{AdminToken, AdminTokenError};
#[cfg(feature = "https")]
pub use auth::callers::Certificates;
#[cfg(feature = "tokens")]
pub use auth::callers::Tokens;
pub use auth::callers::{
    ApiKeys, ApiKeysError, Authentication, AuthenticationError, Authenticator, Principal,
};
pub use auth::layer_recheck::Recheck;
pub use auth::rates::Rate;
pub use auth::secret_token::SecretToken;
pub use auth::session_cookie::SessionCookie;
#[doc(hidden)]
pub use auth::shard_access::ShardAccess;
pub use base::drain::Draining;
#[doc(hidden)]
pub use base::program::offer_commands_as;
pub use calls::HttpCalls;
pub use catga_operator_api::passes::Role;
#[cfg(feature = "https")]
pub use connections::https::Https;
pub use error::{RoutesError, ServeError};
pub use request::message::watch::hide_keys_in;
pub use response::location::path_segment;
pub use response::page::{Page, Paged, TwoWayPaged};
pub use response::problem::Problem;
pub use routes::Routes;
pub use routes::job_route::{JobQuery, job_status};
pub use routes::job_status::JobStatus;
pub use routes::route::{Routable, Route, delete, get, patch, post, post_query, put};
pub use schema::reply_schema::ReplySchema;
#[doc(hidden)]
pub use schema::reply_schema::{Composed, Derived, SchemaSource};
pub use server::configured::setting_faults;
pub use server::startup_listener::StartupListener;
pub use server::{Server, serve};
