//! The routes that serve the events of streams.

use axum::http::Method;
use axum::routing::MethodRouter;
use catga_vocabulary::{Aggregate, KeyKind, Query};
use utoipa::ToSchema;

use super::policy_faults::policy_faults;
use super::route::reply_source;
use super::{Assembly, ErasedRoute, Routes};
use crate::auth::access::{Access, Policy};
use crate::base::handler::Handler;
use crate::openapi::document::EventsDescription;
use crate::openapi::operation::Operation;
use crate::openapi::route_path::{has_shape, path_faults, path_params};
use crate::routes::endpoint::Endpoint;
use crate::routes::event_route::{EventRoute, EventWriters, KeyShape};
use crate::{ReplySchema, Routable, Route};

pub(crate) struct EventsOperation {
    pub(crate) path: String,
    pub(crate) category: &'static str,
    pub(crate) policy: Policy,
    writers: EventWriters,
    key: Result<KeyShape, String>,
    /// The query that admits readers.
    check: Option<ErasedRoute>,
}

impl Routes {
    /// Serves the events of the streams of `A`: as pages of JSON, or live to a client that accepts
    /// `text/event-stream`. The parameters of the path are the parts of the stream's key, in order. Any other path
    /// is an error at the start.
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
        let check = Some(ErasedRoute { operation, exchanges: Box::new(typed) });
        self.events.push(EventsOperation {
            policy: options.policy,
            check,
            ..EventsOperation::of::<A>(path)
        });
        self
    }
}

impl EventsOperation {
    fn of<A: Aggregate>(path: &str) -> Self {
        let key = KeyShape::of::<A>(&path_params(path).collect::<Vec<_>>());
        Self {
            path: path.to_owned(),
            category: A::CATEGORY,
            policy: Policy::default(),
            writers: EventWriters::of::<A>(),
            key,
            check: None,
        }
    }

    pub(super) fn description(&self) -> EventsDescription<'_> {
        let Self { path, category, policy, key, .. } = self;
        let kind_of =
            move |param: &str| key.as_ref().map_or(KeyKind::Text, |key| key.kind_of(param));
        EventsDescription {
            path,
            category,
            policy,
            query: self.query(),
            kind_of: Box::new(kind_of),
        }
    }

    /// The query that admits readers.
    pub(crate) fn query(&self) -> Option<&Operation> {
        self.check.as_ref().map(|query| &query.operation)
    }

    pub(super) fn query_mut(&mut self) -> Option<&mut Operation> {
        self.check.as_mut().map(|query| &mut query.operation)
    }

    /// Adds the errors of this route to `faults`. `taken` are the paths of the other `GET` routes.
    pub(super) fn faults<'p>(
        &self,
        mut taken: impl Iterator<Item = &'p String>,
        node: &catga_runtime::Node,
        access: &Access,
        faults: &mut Vec<String>,
    ) {
        let path = &self.path;
        if taken.any(|other| has_shape(other, path)) {
            faults.push(format!("two routes are served at GET {path}"));
        }
        if path_params(path).next().is_none() {
            faults
                .push(format!("GET {path}: the path needs a parameter for the key of the stream"));
        } else if let Err(why) = &self.key {
            faults.push(format!("GET {path}: {why}"));
        }
        let Some(query) = self.query() else {
            faults.extend(path_faults(path));
            if (access.knows_callers || node.has_layers()) && !self.policy.is_open {
                faults.push(format!(
                    "GET {path}: every caller could read every stream; use `events_where` in place of `events`, or \
                     `events_open` if they are public"
                ));
            }
            return;
        };
        query.faults(faults);
        policy_faults(query, access, faults);
        let message = query.message;
        if query.fields.by_name.is_empty() {
            faults.push(format!(
                "GET {path}: `{message}` needs a field for each parameter of the path"
            ));
        }
        if !(query.is_handled_by)(node) {
            faults.push(format!("GET {path}: no service of this node handles `{message}`"));
        }
    }

    pub(super) fn mount(self, assembly: &Assembly) -> MethodRouter {
        let check =
            self.check.map(|query| Endpoint::new(&query.operation, query.exchanges, assembly));
        let key = self.key.expect("the routes were checked");
        let route = EventRoute::new(&self.path, &self.policy, (self.writers, key), check, assembly);
        Handler::new(move |request| Box::pin(route.clone().call(request.into_parts().0)))
            .on(&Method::GET)
    }
}
