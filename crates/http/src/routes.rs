//! Owns the routes of a program. Messages and their paths go in; a checked router with an endpoint for each comes out.

mod assembly;
mod callers;
mod drain_gate;
mod endpoint;
mod errors;
mod event_route;
mod events;
mod exports;
mod fallback;
pub(crate) mod job_route;
pub(crate) mod job_status;
mod merging;
pub(crate) mod metrics_page;
mod policy_faults;
mod program_paths;
mod replaced_routes;
pub(crate) mod route;
mod settings;
mod shard_faults;
pub(crate) mod streams;
mod swagger;
mod tenant_faults;
mod tenant_field;
mod total_limits;

use std::convert::Infallible;
use std::fmt;

use axum::Router;
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::response::IntoResponse;
use axum::routing::Route as AxumRoute;
use catga_host::BoxFuture;
use catga_runtime::Node;
use catga_vocabulary::Aggregate;
use serde::Serialize;
use tower::{Layer, Service};
use utoipa::ToSchema;

pub(crate) use self::assembly::{Assembly, Routers};
use self::callers::AccessOptions;
use self::errors::ErrorOptions;
use self::events::EventsOperation;
use self::exports::MountExports;
pub(crate) use self::merging::merged;
use self::route::reply_source;
pub(crate) use self::settings::RouteSettings;
use crate::admin::Aggregates;
use crate::auth::access::Audience;
use crate::auth::principal::PrincipalReader;
use crate::openapi::operation::Operation;
use crate::routes::endpoint::exchange::Exchanges;
use crate::{ReplySchema, Routable, Route, ShardAccess};

/// The HTTP interface of a service: which message is served at which path.
///
/// Messages describe themselves: the fields are in the body, the path and the query string, the reply is
/// the response, and the error determines the status of a rejection. Path parameters in braces have the
/// JSON names of the fields.
///
/// # Example
/// ```
/// # use catga_vocabulary::{Command, Query};
/// # use catga_http::{Routes, get, post};
/// # use utoipa::ToSchema;
/// # struct Order { order_id: String }
/// # fn routes<CreateOrder, GetOrder, CancelOrder>() -> Routes
/// # where CreateOrder: Command<Reply = String> + ToSchema, CancelOrder: Command<Reply = String> + ToSchema,
/// #       GetOrder: Query<Reply = String> + ToSchema {
/// Routes::new("Order service")
///     .route("/orders", post::<CreateOrder>().created(|order| format!("/orders/{order}")))
///     .route("/orders/{orderId}", get::<GetOrder>())
///     .route("/orders/{orderId}/cancel", post::<CancelOrder>().summary("Cancels an order"))
/// # }
/// ```
#[must_use = "routes do nothing before they are served"]
pub struct Routes {
    title: String,
    version: String,
    routes: Vec<ErasedRoute>,
    events: Vec<EventsOperation>,
    exports: Option<MountExports>,
    shards: Option<(MountExports, ShardAccess)>,
    others: Vec<Router<Node>>,
    open_others: Vec<Router<Node>>,
    fallback: Option<(Router, Audience)>,
    /// The innermost first.
    layers: Vec<ApplyLayer>,
    access: AccessOptions,
    errors: ErrorOptions,
    /// The fields that the caller's tenant fills, in each message that has one.
    tenant_fields: Vec<String>,
    aggregates: Aggregates,
    principal: Option<PrincipalReader>,
    drain_signal: Option<BoxFuture<'static, ()>>,
}

/// Puts a layer around the routes of a router.
type ApplyLayer = Box<dyn Fn(Router) -> Router + Send>;

/// A route without the type of its message.
struct ErasedRoute {
    operation: Operation,
    exchanges: Box<dyn Exchanges>,
}

impl Routes {
    /// Creates an empty set of routes. `title` is the name of the service in OpenAPI.
    pub fn new(title: impl Into<String>) -> Self {
        Self {
            title: title.into(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            routes: Vec::new(),
            events: Vec::new(),
            exports: None,
            shards: None,
            others: Vec::new(),
            open_others: Vec::new(),
            fallback: None,
            layers: Vec::new(),
            access: AccessOptions::default(),
            errors: ErrorOptions::default(),
            tenant_fields: Vec::new(),
            aggregates: Aggregates::default(),
            principal: None,
            drain_signal: None,
        }
    }

    /// The version of the service in OpenAPI and in `/health`, such as
    /// `env!("CARGO_PKG_VERSION")`.
    pub fn version(mut self, version: impl Into<String>) -> Self {
        self.version = version.into();
        self
    }

    /// Serves a message at a path. `route` is a [`Route`], such as `get::<GetOrder>()`.
    ///
    /// The message needs `ToSchema`. So do your own types in [its reply](ReplySchema).
    ///
    /// A schema describes what serde reads. Where `ToSchema` is incomplete or differs from serde, the server asks the
    /// type's `Deserialize` at its start. These cases remain:
    ///
    /// - With `rename(serialize = …)` or `skip_deserializing`, a reply differs from its schema, so give that reply its
    ///   own type.
    /// - Within `flatten`, `tag` or `untagged`, the server cannot correct a schema. A recursive type with such a part
    ///   needs `#[schema(no_recursion)]` on its recursive field, or the stack overflows at the start.
    /// - A `u64` has the format `int64`, although it may exceed that.
    pub fn route<M: catga_vocabulary::Request + ToSchema>(
        mut self,
        path: &str,
        route: impl Routable<M, Reply: ReplySchema<impl Sized>>,
    ) -> Self {
        let reply = reply_source(&route);
        let route: Route<M> = route.into();
        let operation = Operation::of::<M>(path, &route.options, reply);
        self.routes.push(ErasedRoute { operation, exchanges: Box::new(route.typed) });
        self
    }

    /// Sets the function that determines the principal of a request from its headers. Layers find the principal
    /// in the [context](catga_vocabulary::Context), and each principal has its own idempotency keys.
    ///
    /// Without this function, or if it returns `None`, a request has no principal. Such a request is served; use
    /// [`callers`](Self::callers) to reject it. As with callers, a form that a page of another origin sends with a
    /// principal's cookie gets 403, except at the routes of [`merge_open`](Self::merge_open) and
    /// [`fallback_open`](Self::fallback_open).
    ///
    /// Such guests share their own idempotency keys. The `Location` of a guest's saga
    /// has a token, without which it gives 404.
    ///
    /// Requests without a principal still reach `/metrics`, `/cluster/status`, the API page and your axum routes.
    /// Rate limits apply per address.
    ///
    /// ```
    /// # use catga_http::Routes;
    /// # struct Token { customer: String }
    /// # fn verify(token: &str) -> Option<Token> { None }
    /// let routes = Routes::new("Shop").principal(|headers| {
    ///     let token = headers.get("authorization")?.to_str().ok()?.strip_prefix("Bearer ")?;
    ///     Some(verify(token)?.customer)
    /// });
    /// ```
    pub fn principal(
        mut self,
        read: impl Fn(&HeaderMap) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        self.principal = Some(PrincipalReader::new(read));
        self
    }

    /// Adds an axum router. Its handlers get the node as `State<Node>`; its requests are measured and
    /// logged like all others. Its fallback is ignored: see [`fallback`](Self::fallback).
    ///
    /// On a server with [callers](Self::callers), its routes need a caller. Messages sent by its handlers inherit that
    /// caller, and a key that a handler sets belongs to that caller. For a key of the program, add
    /// `.context(Context::default())` to the call.
    ///
    /// It may have `/health`, `/metrics` or a probe. The built-in page is then below `/catga`, as in `/catga/health`.
    /// Other conflicts of routes are errors at the start. So are two routers with a fallback.
    pub fn merge(mut self, router: Router<Node>) -> Self {
        self.others.push(router);
        self
    }

    /// Shows operators the states that an aggregate has had, at `/streams/{category}/{key}/state` and `/diff`.
    ///
    /// The routes require the [admin token](crate::Server::admin), like the other ones that read the history.
    ///
    /// ```
    /// # use catga_vocabulary::Aggregate;
    /// # use catga_http::Routes;
    /// # fn routes<Order: Aggregate + serde::Serialize>() -> Routes {
    /// Routes::new("Shop").history::<Order>()
    /// # }
    /// ```
    pub fn history<A: Aggregate + Serialize>(mut self) -> Self {
        self.aggregates.add::<A>();
        self
    }

    /// Ends the open event streams and long polls once `signal` completes, and fails `/readyz` from then on.
    ///
    /// In [your own router](Self::into_router), give it the signal that stops your server. Otherwise the graceful
    /// shutdown of axum waits for those streams for ever.
    pub fn drain_on(mut self, signal: impl Future<Output = ()> + Send + 'static) -> Self {
        self.drain_signal = Some(Box::pin(signal));
        self
    }

    pub(crate) fn has_fallback(&self) -> bool {
        self.fallback.is_some()
    }

    /// True if the program authenticates callers or reads a principal.
    pub(crate) fn knows_callers(&self) -> bool {
        self.access.has_callers() || self.principal.is_some()
    }

    /// Puts a layer of tower around all routes, whether they are added before or after it. The last layer is the
    /// outermost. Layers run before authentication. Probes, `/health` and peers are outside of them.
    ///
    /// If the layers refuse a request without a credential, only operators see the reasons of `/health`. To find that
    /// out, an unhealthy server without callers sends such a request through them for each route. It has
    /// `User-Agent: catga-health`, and reaches no handler.
    ///
    /// The request of an open stream or a long poll passes the layers again, as a [`Recheck`](crate::Recheck). If they
    /// refuse it, the response ends.
    ///
    /// As in axum, a layer must not fail, runs after routing, and has one instance for each route. So
    /// `NormalizePathLayer` has no effect, and tower's `TimeoutLayer` and `RateLimitLayer` do not compile.
    ///
    /// ```
    /// use catga_http::Routes;
    /// use tower_http::compression::CompressionLayer;
    /// use tower_http::cors::CorsLayer;
    ///
    /// let routes = Routes::new("Shop").layer(CompressionLayer::new()).layer(CorsLayer::permissive());
    /// ```
    pub fn layer<L>(mut self, layer: L) -> Self
    where
        L: Layer<AxumRoute> + Clone + Send + Sync + 'static,
        L::Service: Service<Request> + Clone + Send + Sync + 'static,
        <L::Service as Service<Request>>::Response: IntoResponse + 'static,
        <L::Service as Service<Request>>::Error: Into<Infallible> + 'static,
        <L::Service as Service<Request>>::Future: Send + 'static,
    {
        self.layers.push(Box::new(move |router| router.layer(layer.clone())));
        self
    }

    /// Serves unmatched paths, including `/`. On a server with [callers](Self::callers), it needs a caller.
    pub fn fallback<S>(mut self, service: S) -> Self
    where
        S: Service<Request, Error = Infallible> + Clone + Send + Sync + 'static,
        S::Response: IntoResponse,
        S::Future: Send + 'static,
    {
        self.fallback = Some((Router::new().fallback_service(service), Audience::Callers));
        self
    }

    /// As [`fallback`](Self::fallback), without a caller: for the files of a web application that logs its users in.
    ///
    /// ```
    /// use catga_http::Routes;
    /// use tower_http::services::{ServeDir, ServeFile};
    ///
    /// let files = ServeDir::new("ui").fallback(ServeFile::new("ui/index.html"));
    /// let routes = Routes::new("Shop").fallback_open(files);
    /// ```
    pub fn fallback_open<S>(mut self, service: S) -> Self
    where
        S: Service<Request, Error = Infallible> + Clone + Send + Sync + 'static,
        S::Response: IntoResponse,
        S::Future: Send + 'static,
    {
        self.fallback = Some((Router::new().fallback_service(service), Audience::Anyone));
        self
    }
}

impl fmt::Debug for Routes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let routes = self.routes.iter().map(|ErasedRoute { operation, .. }| {
            format!("{} {} -> {}", operation.method, operation.path, operation.message)
        });
        f.debug_struct("Routes")
            .field("title", &self.title)
            .field("routes", &routes.collect::<Vec<_>>())
            .finish_non_exhaustive()
    }
}
