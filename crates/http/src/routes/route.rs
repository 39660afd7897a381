use std::fmt;
use std::time::Duration;

use axum::http::Method;
use catga_vocabulary::{Command, Query};

use crate::auth::session_cookie::CookieChange;
use crate::openapi::operation::RouteOptions;
use crate::routes::endpoint::exchange::Typed;
use crate::schema::reply_schema::SchemaSource;
use crate::{Rate, ReplySchema, SessionCookie};

/// A message and how to serve it, for [`Routes::route`](crate::Routes::route).
///
/// [`get`] and [`post_query`] create a route for a query; [`post`], [`put`], [`patch`] and [`delete`] create a route for
/// a command.
///
/// # Example
/// ```
/// use catga::http::{Rate, Routes, post};
/// # use catga::prelude::*;
/// # use catga::utoipa::{self, ToSchema};
///
/// #[derive(Command, Serialize, Deserialize, ToSchema)]
/// #[command(name = "order.place", reply = u64)]
/// struct PlaceOrder { item: String }
///
/// let place = post::<PlaceOrder>().created(|order| format!("/orders/{order}")).rate(Rate::per_minute(30));
/// let routes = Routes::new("Shop").route("/orders", place);
/// ```
#[must_use = "a route does nothing before it is given to `Routes::route`"]
pub struct Route<M: catga_vocabulary::Request> {
    pub(crate) options: RouteOptions,
    pub(crate) typed: Typed<M>,
}

/// A [`Route`] of the message `M`. No other type implements it.
///
/// [`Routes::route`](crate::Routes::route) names this trait so that the compiler infers the kind of the
/// [`ReplySchema`]. A type parameter for that kind would have to be written in each `route::<M>(…)`.
pub trait Routable<M: catga_vocabulary::Request>: Into<Route<M>> {
    /// The reply of `M`.
    type Reply;
}

impl<M: catga_vocabulary::Request> Routable<M> for Route<M> {
    type Reply = M::Reply;
}

/// Describes the reply of a route.
pub(super) fn reply_source<M, R, Kind>(_route: &R) -> SchemaSource
where
    M: catga_vocabulary::Request,
    R: Routable<M, Reply: ReplySchema<Kind>>,
{
    R::Reply::SCHEMA_SOURCE
}

/// The query `M`. Its fields are in the path and the query string.
pub fn get<M: Query>() -> Route<M> {
    Route { options: RouteOptions::new(Method::GET), typed: Typed::query() }
}

/// The query `M` with `POST`. Its fields are in the path and the body, which suits large filters, and values that must
/// stay out of the logs of proxies. It cannot be [live](Route::live), and takes no precondition.
///
/// ```
/// # use catga_http::{Routes, post_query};
/// # fn routes<Search: catga_vocabulary::Query<Reply = String> + utoipa::ToSchema>() -> Routes {
/// Routes::new("Shop").route("/search", post_query::<Search>())
/// # }
/// ```
pub fn post_query<M: Query>() -> Route<M> {
    let options = RouteOptions { is_command: false, ..RouteOptions::new(Method::POST) };
    Route { options, typed: Typed::query_with_body() }
}

/// The command `M`. Its fields are in the path and the body.
pub fn post<M: Command>() -> Route<M> {
    Route { options: RouteOptions::new(Method::POST), typed: Typed::command() }
}

/// As [`post`], with `PUT`.
pub fn put<M: Command>() -> Route<M> {
    Route { options: RouteOptions::new(Method::PUT), typed: Typed::command() }
}

/// As [`post`], with `PATCH`.
pub fn patch<M: Command>() -> Route<M> {
    Route { options: RouteOptions::new(Method::PATCH), typed: Typed::command() }
}

/// As [`post`], with `DELETE`.
pub fn delete<M: Command>() -> Route<M> {
    Route { options: RouteOptions::new(Method::DELETE), typed: Typed::command() }
}

impl<M: Query> Route<M> {
    /// Lets clients follow the reply. With `Accept: text/event-stream` they get it at once, and again whenever it
    /// changes. With `If-None-Match` and `Prefer: wait` the response waits for a change.
    ///
    /// The query runs again after each recorded effect, at most ten times in a second.
    ///
    /// A slow client gets the newest reply, not each one. A long poll gets 304 if nothing changes in its time. A node
    /// with shards or imports does not see their commits, so it also runs the query once a second. If a tenant's query
    /// reads the data of other tenants, it may show their changes 5 s late.
    ///
    /// A stream ends with `retry: 100` when the server drains or the credential has ended, and with `event: problem`
    /// when the query fails. A browser stops reconnecting after any status but 200, so it gets that event in place of
    /// 429, 503 or 504. Over HTTP/1.1 it opens only six connections to a host, so a page with more streams needs
    /// HTTPS.
    pub fn live(mut self) -> Self {
        self.options.is_live = true;
        self
    }

    /// Puts the version of what the reply shows into its `ETag`, for the commands with [`if_match`](Self::if_match).
    /// Versions begin at 1, as those of a stream do.
    pub fn versioned(mut self, version: fn(&M::Reply) -> u64) -> Self {
        self.typed.version = Some(version);
        self
    }
}

impl<M: Command> Route<M> {
    /// Sets how long the `Idempotency-Key` of a request is remembered: a day by default, and 30 days at most. The route of a
    /// saga is invalid with it, since a saga's key never expires.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use catga_http::{Route, post};
    /// # fn route<Pay: catga_vocabulary::Command>() -> Route<Pay> {
    /// post::<Pay>().remembered(Duration::from_hours(7 * 24))
    /// # }
    /// ```
    pub fn remembered(mut self, time: Duration) -> Self {
        self.options.key_retention = Some(time);
        self
    }

    /// Sets `field`, given by its JSON name, to the version in `If-Match`, or to 0 for `If-None-Match: *`. Clients get
    /// that tag from a [`versioned`](Self::versioned) query. Other routes refuse a command with a precondition.
    ///
    /// The handler must compare the field with the [version](catga_vocabulary::Loaded::version) that it has loaded, so that
    /// the comparison holds at the commit. `is_changed` is true for its rejection of another version, which then has the
    /// status 412.
    ///
    /// An unexpected 412 can have these causes:
    ///
    /// - nginx makes a tag weak (`W/`) when it compresses a reply, and a weak tag never satisfies `If-Match`. Do not
    ///   let it compress a `versioned` query.
    /// - Apple's `URLSession` adds the `If-None-Match` of a cached reply to a command at the same URL. Give commands
    ///   the cache policy `reloadIgnoringLocalCacheData`.
    ///
    /// ```
    /// # use catga_http::{Route, put};
    /// enum NoteError { NotFound, Changed }
    ///
    /// # fn route<EditNote: catga_vocabulary::Command<Error = NoteError>>() -> Route<EditNote> {
    /// put::<EditNote>().if_match("version", |error| matches!(error, NoteError::Changed))
    /// # }
    /// ```
    pub fn if_match(mut self, field: impl Into<String>, is_changed: fn(&M::Error) -> bool) -> Self {
        self.options.version_field = Some(field.into());
        self.typed.is_changed = Some(is_changed);
        self
    }

    /// Begins a session, as a login does. The server draws a new token for each request, and fills it into `field`,
    /// given by its JSON name, which is a [`SecretToken`](crate::SecretToken). If the command succeeds, the response
    /// sets `cookie` to that token. The handler records the hash of the token, by which
    /// [`Authentication::cookie`](crate::Authentication::cookie) finds the session.
    ///
    /// The route ignores `Idempotency-Key`, so each request runs the handler. A handler with a `Tx` replies `()`, or
    /// its command has the option `public_reply`. The handler cannot be a saga. A form of another origin gets 403.
    ///
    /// ```
    /// # use catga_http::{Route, SessionCookie, post};
    /// const SESSION: SessionCookie = SessionCookie::new("session");
    ///
    /// # fn route<LogIn: catga_vocabulary::Command>() -> Route<LogIn> {
    /// post::<LogIn>().anonymous().sets_cookie(SESSION, "token")
    /// # }
    /// ```
    pub fn sets_cookie(mut self, cookie: SessionCookie, field: impl Into<String>) -> Self {
        self.options.policy.cookie = Some(CookieChange { cookie, token_field: Some(field.into()) });
        self
    }

    /// Removes `cookie` from the browser if the command succeeds, or if its session has ended already. This replaces
    /// [`sets_cookie`](Self::sets_cookie).
    ///
    /// A copy of the token stays valid until the handler ends the session. It gets the token by
    /// [`token_is`](Self::token_is).
    pub fn clears_cookie(mut self, cookie: SessionCookie) -> Self {
        self.options.policy.cookie = Some(CookieChange { cookie, token_field: None });
        self
    }
}

impl<M: catga_vocabulary::Request> Route<M> {
    /// Marks a command that creates something: the response is 201, also for a repeated key, and has the
    /// `Location` that `location` derives from the reply. A path gets the prefix that a proxy has removed,
    /// if the proxy sends `X-Forwarded-Prefix`.
    ///
    /// Characters that no URI may contain are percent-encoded. Pass a text that may contain `/`, `?`, `#` or `%`
    /// through [`path_segment`](crate::path_segment).
    pub fn created(
        mut self,
        location: impl Fn(&M::Reply) -> String + Send + Sync + 'static,
    ) -> Self {
        self.options.creates = true;
        self.typed.location = Some(Box::new(location));
        self
    }

    /// Restricts the route to operators: it requires the [admin token](crate::Server::admin) or the
    /// [grant of operators](crate::Server::operators), and does not exist on a server without either.
    pub fn for_operators(mut self) -> Self {
        self.options.policy.for_operators = true;
        self
    }

    /// Serves requests without a credential too, on a server with [callers](crate::Routes::callers). A wrong
    /// credential is still rejected, which [`anonymous`](Self::anonymous) avoids.
    ///
    /// All guests share their idempotency keys, so a key needs at least 16 characters. The `Location` of a guest's saga
    /// has a token, without which it gives 404.
    ///
    /// A public page may show more to a user. Give its query a field such as `viewer: Option<Uuid>`, and add
    /// [`caller_is`](Self::caller_is). The field cannot be in the path. It is `None` for a guest and for the admin
    /// token, and the handler must then show only public data. OpenAPI lists the credentials as optional.
    ///
    /// The `Vary` of such a route names the headers of the credentials. It is `Vary: *` with certificates, or with an
    /// authenticator that reads the whole request.
    pub fn open(mut self) -> Self {
        self.options.policy.is_open = true;
        self
    }

    /// Admits anyone, and ignores any credential. A login needs that, if the front end still sends a token that has
    /// ended.
    ///
    /// No authenticator runs, and the call has no principal. Each request has the rate of its address and the
    /// idempotency keys of guests. An option that needs a caller or an operator is an error at the start.
    pub fn anonymous(mut self) -> Self {
        self.options.policy.is_anonymous = true;
        self.open()
    }

    /// Admits only callers with this grant. Called again, they need all of the grants.
    pub fn needs(mut self, grant: impl Into<String>) -> Self {
        self.options.policy.grants.push(grant.into());
        self
    }

    /// Sets `field`, given by its JSON name, to the id of the caller. The body and the query string must not contain
    /// the field. If the path contains it, it must equal that id.
    ///
    /// On an [open](Self::open) route the field must be an `Option`, and is `None` for a guest. All responses of that
    /// route are `private`, and `Vary` by the credential.
    ///
    /// The handler must still compare the field with the owner of the data that it reads or changes.
    pub fn caller_is(mut self, field: impl Into<String>) -> Self {
        self.options.policy.fields.caller = Some(field.into());
        self
    }

    /// As [`caller_is`](Self::caller_is), with the tenant of the caller. A caller without one is denied.
    /// [`Routes::tenant_field`](crate::Routes::tenant_field) does this for all routes.
    pub fn tenant_is(mut self, field: impl Into<String>) -> Self {
        self.options.policy.fields.tenant = Some(field.into());
        self
    }

    /// As [`caller_is`](Self::caller_is), with the token by which the caller was authenticated, without its scheme.
    /// A logout needs that. Make the field a [`SecretToken`](crate::SecretToken) or a `Password`, which reach no log
    /// and no disk. It cannot be in the path, and OpenAPI leaves it out.
    ///
    /// The token is one of [`Authentication::token`](crate::Authentication::token), of
    /// [`Authentication::cookie`](crate::Authentication::cookie) or of `Tokens`, or an API key that is sent as
    /// `Bearer`. Any other caller gets 403, also on an open route.
    pub fn token_is(mut self, field: impl Into<String>) -> Self {
        self.options.policy.fields.token = Some(field.into());
        self
    }

    /// Frees the route from the tenant of its caller, on a node with `.separate_tenants()`:
    ///
    /// - It admits callers without a tenant.
    /// - The client may fill a field such as `tenant`, which is otherwise an error at the start.
    ///   [`Routes::tenant_field`](crate::Routes::tenant_field) does not apply.
    /// - A route of [events](crate::Routes::events_where) serves the streams of all tenants.
    ///
    /// Restrict such a route with [`needs`](Self::needs) or [`for_operators`](Self::for_operators).
    ///
    /// The call still has the tenant of its caller, or none. To act for a tenant, its handler calls `tx.for_tenant(…)`
    /// if it has none, sends a command with `.tenant(…)`, or reads with `.of_tenant(…)`.
    pub fn any_tenant(mut self) -> Self {
        self.options.policy.is_for_any_tenant = true;
        self
    }

    /// Limits the requests to this route per caller, or per address for anonymous requests. The [rate of all
    /// routes](crate::Routes::rate) applies too.
    pub fn rate(mut self, rate: Rate) -> Self {
        self.options.policy.rate = Some(rate);
        self
    }

    /// Limits the requests to this route for the callers of each tenant together. The [rate of all
    /// routes](crate::Routes::rate_per_tenant) applies too.
    pub fn rate_per_tenant(mut self, rate: Rate) -> Self {
        self.options.policy.rate_per_tenant = Some(rate);
        self
    }

    /// Ignores the fields of the body that the command lacks, at any depth, instead of responding 400. It suits a
    /// webhook, whose sender may add fields. A retry that differs only in such fields is the same command.
    ///
    /// The body still cannot set a field that the path or the credential fills. A nested type with
    /// `#[serde(deny_unknown_fields)]` stays strict; on the command itself, that attribute is an error at the start.
    ///
    /// The route checks no spellings, so it ignores `customerId` although the message has a field `customer_id`.
    ///
    /// Even without this option, serde silently drops the unknown fields of a type with `flatten`, `tag` or `untagged`,
    /// and the route refuses only those that are another spelling of a field. To refuse all of them, give the type
    /// `#[serde(deny_unknown_fields)]` where serde allows it.
    ///
    /// ```
    /// # use catga_http::{Route, post};
    /// # fn route<Confirm: catga_vocabulary::Command>() -> Route<Confirm> {
    /// post::<Confirm>().ignore_unknown_fields()
    /// # }
    /// ```
    pub fn ignore_unknown_fields(mut self) -> Self {
        self.options.ignores_unknown_fields = true;
        self
    }

    /// The name of the operation in OpenAPI; the default is the name of the message's type.
    pub fn operation(mut self, name: impl Into<String>) -> Self {
        self.options.operation = Some(name.into());
        self
    }

    /// A short description of the operation; the default is the first line of the message's documentation.
    pub fn summary(mut self, summary: impl Into<String>) -> Self {
        self.options.summary = Some(summary.into());
        self
    }
}

impl<M: catga_vocabulary::Request> fmt::Debug for Route<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Route")
            .field("method", &self.options.method)
            .field("message", &M::NAME)
            .finish_non_exhaustive()
    }
}
