//! Owns the routes of a program. Messages and their paths go in; a checked router with an endpoint for each comes out.

mod assembly;
mod callers;
mod checks;
mod drain_gate;
mod endpoint;
mod errors;
mod event_route;
mod events;
mod exports;
mod fallback;
pub(crate) mod job_route;
pub(crate) mod job_status;
pub(crate) mod metrics_page;
mod program_paths;
mod replaced_routes;
pub(crate) mod route;
mod settings;
pub(crate) mod streams;
mod swagger;
mod tenant_field;

use std::convert::Infallible;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use axum::routing::Route as AxumRoute;
use catga_config::{HttpSettings, SETTINGS};
use catga_host::{BoxFuture, Environment};
use catga_runtime::Node;
use catga_vocabulary::{Aggregate, Query};
use serde::Serialize;
use tower::{Layer, Service};
use utoipa::ToSchema;

pub(crate) use self::assembly::{Assembly, Routers, merged};
use self::callers::{AccessOptions, grant_claims_fault};
use self::errors::ErrorOptions;
use self::events::EventsOperation;
use self::exports::MountExports;
use self::route::reply_source;
pub(crate) use self::settings::RouteSettings;
use crate::admin::Aggregates;
use crate::auth::access::Audience;
use crate::auth::principal::PrincipalReader;
use crate::openapi::operation::Operation;
use crate::response::error_style::ErrorBody;
use crate::routes::endpoint::exchange::Exchanges;
use crate::schema::type_schema::TypeSchema;
use crate::{Authentication, Problem, Rate, ReplySchema, Routable, Route, ShardAccess};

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
    /// Schemas are named after their Rust types. If two types share a name, that of the first route keeps it, unless
    /// one has `#[schema(as = …)]`. Constraints such as `#[schema(minimum = 1)]` are published, but not enforced.
    ///
    /// An empty parameter, as of a blank form field, is absent for an `Option`, and for a number or a flag with a
    /// default. A checkbox needs `value="true"`.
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

    /// Serves the events of the streams of `A`: as pages of JSON, or live to a client that accepts
    /// `text/event-stream`. The parameters of the path are the parts of the stream's key, in order. Any other path
    /// is an error at the start.
    ///
    /// Each event has the fields `id`, `version`, `name`, `at` and `data`, which is the event in its current shape.
    /// After a restore, a stream with an earlier `Last-Event-ID` begins anew with `event: reset`, and a page with such
    /// an `after` gets 422. A stream also begins anew if events after its id are forgotten, and such a page gets 404.
    ///
    /// Every client may read every stream, and no layer of the node sees that. So this is an error on a server with
    /// [callers](Self::callers) or a [principal](Self::principal), and on a node with layers. Use
    /// [`events_where`](Self::events_where) or [`events_open`](Self::events_open) there.
    pub fn events<A: Aggregate>(mut self, path: &str) -> Self {
        self.events.push(EventsOperation::of::<A>(path));
        self
    }

    /// As [`events`](Self::events), for streams that are public: anybody may read them, also without a credential.
    ///
    /// On a node with tenants, a reader still gets only the streams of its own tenant, and those of an aggregate that
    /// is `shared_by_tenants`. To publish the streams of all tenants, give [`events_where`](Self::events_where) a query
    /// with [`open`](Route::open) and [`any_tenant`](Route::any_tenant).
    pub fn events_open<A: Aggregate>(mut self, path: &str) -> Self {
        let mut events = EventsOperation::of::<A>(path);
        events.policy.is_open = true;
        self.events.push(events);
        self
    }

    /// As [`events`](Self::events), but only for callers whose reply to `query` passes `admits`. Any other reply gives
    /// 403, and a rejection becomes the response. The query's fields come from the path and the credential, and the
    /// options of its route apply.
    ///
    /// On a node with tenants, the stream of another tenant gives 403 whatever the reply is, unless the query's route
    /// has [`any_tenant`](Route::any_tenant).
    ///
    /// The query runs before events are sent. If it reads a view that lacks them, the reader gets 503.
    ///
    /// The query sees the events before the reader does. So if an event gives an order to another customer, the former
    /// owner does not get that event. This does not hold for reads in a task that the query spawns. A table with an
    /// earlier dead letter lacks events too. The query's fields must have the types of the stream's key.
    ///
    /// ```
    /// # use catga_vocabulary::{Aggregate, Query};
    /// # use catga_http::{Routes, get};
    /// # fn routes<Order: Aggregate, GetRole: Query<Reply = String> + utoipa::ToSchema>() -> Routes {
    /// let role = get::<GetRole>().caller_is("user");
    /// Routes::new("Shop").events_where::<Order, _>("/orders/{orderId}/events", role, |role| role == "owner")
    /// # }
    /// ```
    pub fn events_where<A: Aggregate, Q: Query + ToSchema>(
        mut self,
        path: &str,
        query: impl Routable<Q, Reply: ReplySchema<impl Sized>>,
        admits: fn(&Q::Reply) -> bool,
    ) -> Self {
        let reply = reply_source(&query);
        let Route { options, mut typed } = query.into();
        typed.admits_reader = Some(admits);
        let operation = Operation::of::<Q>(path, &options, reply);
        let mut events = EventsOperation::of::<A>(path);
        events.policy = options.policy;
        events.check = Some(ErasedRoute { operation, exchanges: Box::new(typed) });
        self.events.push(events);
        self
    }

    /// Serves the exports of the node that have no transport, at `POST /catga/call/{name}`.
    ///
    /// It needs [`callers`](Self::callers). The id of a caller, without the prefix of its kind of credential, is the
    /// name of its application. It must have the grant `catga:application`, and no tenant. The [`rate`](Self::rate)
    /// does not apply.
    ///
    /// Never give that grant to a user, who could then act as any caller.
    ///
    /// Your layers run for these calls. A body must not be compressed, and a response may have 64 MiB.
    ///
    /// ```
    /// # use catga_http::{ApiKeys, ApiKeysError, Routes};
    /// # fn routes() -> Result<Routes, ApiKeysError> {
    /// // `catga keys create orders --grant catga:application` has written the file.
    /// Ok(Routes::new("Payments").callers(ApiKeys::in_file("keys.toml")?).exports())
    /// # }
    /// ```
    pub fn exports(mut self) -> Self {
        self.exports = Some(exports::mount);
        self
    }

    /// Serves the export to the other shards, for the launcher.
    #[doc(hidden)]
    pub fn shards(mut self, access: ShardAccess) -> Self {
        self.shards = Some((exports::mount, access));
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

    /// As [`merge`](Self::merge), for routes that need no caller. A wrong credential is rejected only by handlers
    /// that take a [`Caller`](crate::Caller), so a login page loads after a session has ended.
    ///
    /// For a request without a caller, a key that a handler sets belongs to all guests, and not to the program.
    pub fn merge_open(mut self, router: Router<Node>) -> Self {
        self.open_others.push(router);
        self
    }

    /// Shows operators the states that an aggregate has had, at `/streams/{category}/{key}/state` and `/diff`.
    ///
    /// The routes require the [admin token](crate::Server::admin), like the other ones that read the history.
    ///
    /// If the program has its own `/events` or `/streams/…`, they are below `/cluster/history/`. Encode a key or a tag
    /// once for the URL: `/streams/note/a%2Fb` finds the key `a/b`.
    ///
    /// ```
    /// # use catga_vocabulary::{Aggregate, Query};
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

    /// Replaces the problem document of each error by the value of `body`, as `application/json`. The status and the
    /// other headers stay. OpenAPI has the schema of that value.
    ///
    /// It covers all errors of your routes, paths without a route, `event: problem` in streams, and each [`Problem`]
    /// that an axum handler or a layer returns. Built-in routes keep their problem documents. So does the 503 of a node
    /// that is still starting, since it has no routes yet.
    ///
    /// Calls of other applications, and unknown paths below `/cluster` or `/catga`, get problem documents too. An axum
    /// handler, an extractor or a layer that responds without a `Problem` keeps its own response.
    ///
    /// - If clients use streams, put [`Problem::is_retryable`] into the body, since `event: problem` has no status.
    /// - Your layers see the body, so they can compress it. A `Problem` that a layer returns gets its body after the
    ///   last layer, and is not compressed.
    /// - If `body` panics, the node logs an error and sends the problem document.
    /// - The schema of the body comes from `ToSchema` alone, so the argument of a generic type is described as any
    ///   value.
    ///
    /// ```
    /// use catga::http::{Problem, Routes};
    /// use catga::utoipa::{self, ToSchema};
    ///
    /// #[derive(serde::Serialize, ToSchema)]
    /// struct Errors {
    ///     errors: Vec<String>,
    /// }
    ///
    /// let routes = Routes::new("Blog").error_body(|problem: &Problem| Errors { errors: problem.messages() });
    /// ```
    pub fn error_body<B: Serialize + ToSchema>(
        mut self,
        body: impl Fn(&Problem) -> B + Send + Sync + 'static,
    ) -> Self {
        self.errors.set_body(ErrorBody::new(body), TypeSchema::of_written::<B>());
        self
    }

    /// Sets the status of a message whose fields are missing, unknown or of the wrong type, or fail its `check`. It is
    /// 400 by default, and may be 422. Any other status is an error at the start.
    ///
    /// A body that is not JSON still gets 400. So do an invalid header, and a rejection of the kind `Invalid`.
    ///
    /// ```
    /// use catga::axum::http::StatusCode;
    ///
    /// let routes = catga::Routes::new("Blog").invalid_status(StatusCode::UNPROCESSABLE_ENTITY);
    /// ```
    pub fn invalid_status(mut self, status: StatusCode) -> Self {
        self.errors.style.invalid_status = status;
        self
    }

    pub(crate) fn has_fallback(&self) -> bool {
        self.fallback.is_some()
    }

    /// Puts a layer of tower around all routes, whether they are added before or after it. The last layer is the
    /// outermost. Layers run before authentication. Probes, `/health` and peers are outside of them.
    /// A layer must await [`Node::catch_up`] before it reads a `View`, or the read fails.
    ///
    /// A layer may authenticate. So the response to a request with `Cookie`, `Authorization` or `X-API-Key` has
    /// `Cache-Control: private`, unless you set `public` or `s-maxage`. For a credential in another header, add
    /// [`principal`](Self::principal).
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

/// Callers and their limits.
impl Routes {
    /// Authenticates callers by one kind of credential: [`ApiKeys`](crate::ApiKeys), `Tokens`, `Certificates`, the
    /// program's [own tokens](Authentication::token) or [cookies](Authentication::cookie), or an
    /// [`Authenticator`](crate::Authenticator). Call it once for each kind, file of keys or issuer. The first kind whose credential is in the request decides.
    ///
    /// Every route then needs a caller, unless it is [open](crate::Route::open). OpenAPI needs a caller or the
    /// admin token. Metrics and status need an operator, or a caller with the grant `catga:metrics`. Probes stay open.
    ///
    /// Callers with tenants need a node with `.separate_tenants()`. There a caller without a tenant gets 403, except at
    /// routes that are open, for operators, or for [any tenant](crate::Route::any_tenant).
    ///
    /// A page of another origin can make a browser send a form or an empty `POST` with the user's cookie or certificate
    /// (CSRF). So the server responds 403 if `Sec-Fetch-Site` shows another origin, and the request has no header that
    /// needs a preflight: JSON as its type, `Authorization` or `X-API-Key`.
    ///
    /// It also refuses such a page a WebSocket, unless a `CorsLayer` of [`layer`](Self::layer) allows credentials for its
    /// origin.
    ///
    /// ```
    /// # use catga_vocabulary::{Command, Query};
    /// # use catga_http::{ApiKeys, ApiKeysError, Routes, get, post};
    /// # use utoipa::ToSchema;
    /// # fn routes<ShipOrder, GetOrder, GetCatalogue>() -> Result<Routes, ApiKeysError>
    /// # where ShipOrder: Command<Reply = ()> + ToSchema, GetOrder: Query<Reply = String> + ToSchema,
    /// #       GetCatalogue: Query<Reply = String> + ToSchema {
    /// Ok(Routes::new("Shop")
    ///     .callers(ApiKeys::in_file("keys.toml")?)
    ///     .route("/orders/{orderId}", get::<GetOrder>().caller_is("customerId"))
    ///     .route("/orders/{orderId}/ship", post::<ShipOrder>().needs("orders:ship"))
    ///     .route("/catalogue", get::<GetCatalogue>().open()))
    /// # }
    /// ```
    pub fn callers(mut self, authentication: impl Into<Authentication>) -> Self {
        self.access.callers.push(authentication.into());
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

    /// True if [`callers`](Self::callers) was called. Callers in the settings do not count.
    ///
    /// ```
    /// assert!(!catga_http::Routes::new("Shop").has_callers());
    /// ```
    #[must_use]
    pub fn has_callers(&self) -> bool {
        self.access.has_callers()
    }

    /// Lets a server without [callers](Self::callers) listen beyond this machine: the routes are for anyone who reaches
    /// them, or a proxy or a layer authenticates their clients. `HTTP_PUBLIC=true` says the same without a new build.
    ///
    /// The `Location` of a saga then has a token, without which a client that has no principal gets 404.
    ///
    /// ```
    /// let behind_a_gateway = catga_http::Routes::new("Shop").public();
    /// ```
    pub fn public(mut self) -> Self {
        self.access.is_public = true;
        self
    }

    /// Declares that no two tenants have a caller with the same id, so that [`caller_is`](crate::Route::caller_is)
    /// needs no [`tenant_is`](crate::Route::tenant_is) beside it.
    pub fn ids_are_global(mut self) -> Self {
        self.access.ids_are_global = true;
        self
    }

    /// Applies [`tenant_is`](crate::Route::tenant_is) to every route whose message has `field`, given by its JSON name.
    /// That includes routes that are added later, live queries, and the queries of
    /// [`events_where`](Self::events_where). [`any_tenant`](crate::Route::any_tenant) exempts a route. Call it again if
    /// some messages use another name.
    ///
    /// The node needs `.separate_tenants()`. It is an error at the start if no message has the field. So is a route that
    /// is not exempt, if it
    /// - has the field and is for operators, or is open without a `tenant_is` of its own,
    /// - has the field in a nested type, hidden from its schema, or in another spelling, such as `tenant_id` for `tenant`,
    /// - serves events, and its query lacks the field.
    ///
    /// It does not cover the handlers of [`merge`](Self::merge) or the calls of [`exports`](Self::exports). Nor does
    /// it see a tenant under another name, such as `company`.
    ///
    /// ```
    /// # use catga_vocabulary::Query;
    /// # use catga_http::{Authenticator, Routes, get};
    /// # fn routes<List: Query<Reply = String> + utoipa::ToSchema>(log_in: impl Authenticator) -> Routes {
    /// let of_any = get::<List>().any_tenant().needs("support").operation("ListOf");
    /// Routes::new("Billing")
    ///     .callers(log_in)
    ///     .tenant_field("tenant")
    ///     .route("/invoices", get::<List>())
    ///     .route("/tenants/{tenant}/invoices", of_any)
    /// # }
    /// ```
    pub fn tenant_field(mut self, field: impl Into<String>) -> Self {
        self.tenant_fields.push(field.into());
        self
    }

    /// Serves the OpenAPI documents and `/swagger-ui` without a credential, also on a server with [callers](Self::callers).
    /// A browser needs that for Swagger UI.
    pub fn open_api_page(mut self) -> Self {
        self.access.has_open_api_page = true;
        self
    }

    /// As [`open_api_page`](Self::open_api_page), and also opens `/metrics` and `/cluster/status`. Any client then
    /// reads how many commands the service handles, and the addresses of its members.
    pub fn open_pages(mut self) -> Self {
        self.access.has_open_metrics = true;
        self.open_api_page()
    }

    /// Limits the requests to all routes together per caller, or per address for anonymous requests. Further requests
    /// get 429 with `Retry-After`. Each node counts independently. Probes and operators are not limited.
    ///
    /// [`rate_per_tenant`](Self::rate_per_tenant) and [`total_rate`](Self::total_rate) limit several clients together.
    pub fn rate(mut self, rate: Rate) -> Self {
        self.access.rates.all = Some(rate);
        self
    }

    /// As [`rate`](Self::rate), for the callers of each tenant together. It needs callers with tenants. Guests and
    /// callers without a tenant do not count.
    ///
    /// A request does not count if its caller's own rate refuses it. Set that rate too, or one caller can use up the
    /// rate of its tenant.
    ///
    /// ```
    /// # use catga_http::{Authenticator, Rate, Routes};
    /// # fn routes(log_in: impl Authenticator) -> Routes {
    /// Routes::new("Billing").callers(log_in).rate(Rate::per_second(20)).rate_per_tenant(Rate::per_second(200))
    /// # }
    /// ```
    pub fn rate_per_tenant(mut self, rate: Rate) -> Self {
        self.access.rates.per_tenant = Some(rate);
        self
    }

    /// Limits the wrong credentials of each address: 10 in a second, with a burst of 100. Beyond that, the address
    /// gets 429, except for valid API keys and for tokens that this node has verified before.
    ///
    /// If your own authenticator has refused that many credentials, the server stops calling it for the address. Valid
    /// sessions then get 429 too. So do requests without a credential, except with [`Authentication::token`].
    ///
    /// A handler of [`merge_open`](Self::merge_open) or [`fallback_open`](Self::fallback_open) still runs, unless it
    /// takes `Caller` or `Option<Caller>`. So if a webhook checks a token of its own, limit guesses with
    /// [`rate`](Self::rate).
    pub fn failed_authentications(mut self, rate: Rate) -> Self {
        self.access.rates.failures = Some(rate);
        self
    }

    /// Limits the requests of all clients together. Further requests get 429 with `Retry-After`. Each node counts
    /// independently.
    ///
    /// A request does not count if its credential or its caller's own [`rate`](Self::rate) refuses it. Set that rate
    /// too, or one client can use up the total.
    ///
    /// This limit and that of [`concurrent_requests`](Self::concurrent_requests) cover the same routes, and apply after
    /// your layers and after authentication. `merge_open` and `fallback_open` serve a request with a wrong credential,
    /// so that request counts. A request that either limit refuses uses up no rate.
    ///
    /// Built-in routes, operators and the calls of [other applications](Self::exports) are not limited.
    ///
    /// ```
    /// use catga_http::{Rate, Routes};
    ///
    /// let routes = Routes::new("Shop").rate(Rate::per_second(20)).total_rate(Rate::per_second(1000));
    /// ```
    pub fn total_rate(mut self, rate: Rate) -> Self {
        self.access.rates.total = Some(rate);
        self
    }

    /// Limits the requests that a node has at once: messages, events, the routes of [`merge`](Self::merge) and the
    /// [`fallback`](Self::fallback). Further requests get 503 with `Retry-After`, and are not executed.
    ///
    /// A request counts from its admission until its response is sent: while its body arrives, while it waits for a
    /// thread, while its handler runs, and while its client reads. So the limit bounds memory too.
    ///
    /// Slow clients keep only half of the limit. If more uploads and downloads than that have lasted for 1 s, a request
    /// that would be refused ends one of them, and takes its place. The oldest go on. An upload that is ended gets 408,
    /// or an error from the body in an axum handler. A download breaks off.
    ///
    /// A stream of server-sent events or a long poll counts only until it begins to wait, but a long poll that you write
    /// as an axum handler counts for its whole wait. So does the command of a saga; `Prefer: respond-async` shortens
    /// that wait.
    ///
    /// The metric `catga_held{what="concurrent requests"}` has the requests that count now.
    ///
    /// Built-in routes, operators and the calls of [other applications](Self::exports) are not limited.
    ///
    /// ```
    /// let routes = catga_http::Routes::new("Shop").concurrent_requests(500);
    /// ```
    pub fn concurrent_requests(mut self, most: usize) -> Self {
        self.access.concurrent_requests = Some(most);
        self
    }

    /// True if the program authenticates callers or reads a principal.
    pub(crate) fn knows_callers(&self) -> bool {
        self.access.has_callers() || self.principal.is_some()
    }

    /// The error if a server at `ip` would be open to other machines, and nothing says that it should.
    pub(crate) fn exposure_fault(&self, ip: IpAddr, http: &HttpSettings) -> Option<String> {
        if ip.to_canonical().is_loopback() || self.has_callers() || self.access.is_public {
            return None;
        }
        match http.public.or_built_in() {
            Ok(true) => None,
            Ok(false) => Some(format!(
                "the server would listen on {ip} and authenticates no callers, so every client that reaches it could \
                 use every route; add `Routes::callers`, or set `http.tokens` or `http.api_keys`. If that is meant, or \
                 a proxy or a layer authenticates, add `Routes::public`, or set HTTP_PUBLIC=true"
            )),
            Err(error) => Some(error.to_string()),
        }
    }

    /// The errors in the settings of callers and rates.
    pub(crate) fn access_faults(mut self, http: &HttpSettings) -> Vec<String> {
        let mut faults = self.access.apply(http);
        faults.extend(grant_claims_fault(&self, None));
        if let Ok(Some(ip)) = http.bind.get() {
            faults.extend(self.exposure_fault(ip, http));
        }
        faults
    }

    /// The ids of the API keys without a tenant, in the files in which other keys have one.
    #[doc(hidden)]
    pub fn keys_without_tenant(mut self, variables: &Environment) -> Vec<Arc<str>> {
        // `check_settings` reports the errors.
        self.access.apply(&SETTINGS.http.read(variables));
        let files = self.access.callers.iter().filter_map(Authentication::api_keys);
        files.flat_map(|keys| keys.ids_without_tenant().unwrap_or_default()).collect()
    }

    /// Applies the callers and the rates in the configuration of `node`, if it has one.
    pub(crate) fn configured(mut self, node: &Node) -> Result<Self, Vec<String>> {
        let Some(settings) = node.configured_settings() else { return Ok(self) };
        let faults = self.access.apply(&settings.http);
        if faults.is_empty() { Ok(self) } else { Err(faults) }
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
