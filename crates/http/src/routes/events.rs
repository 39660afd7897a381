//! Describes, checks and mounts a route that serves the events of streams.

use axum::http::Method;
use axum::routing::MethodRouter;
use catga_vocabulary::{Aggregate, KeyKind};

use super::checks::policy_faults;
use super::{Assembly, ErasedRoute};
use crate::auth::access::{Access, Policy};
use crate::base::handler::Handler;
use crate::openapi::document::EventsDescription;
use crate::openapi::operation::Operation;
use crate::openapi::route_path::{has_shape, path_faults, path_params};
use crate::routes::endpoint::Endpoint;
use crate::routes::event_route::{EventRoute, EventWriters, KeyShape};

pub(crate) struct EventsOperation {
    pub(crate) path: String,
    pub(crate) category: &'static str,
    pub(crate) policy: Policy,
    writers: EventWriters,
    key: Result<KeyShape, String>,
    /// The query that admits readers.
    pub(super) check: Option<ErasedRoute>,
}

impl EventsOperation {
    pub(super) fn of<A: Aggregate>(path: &str) -> Self {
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
