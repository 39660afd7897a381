//! The history for operators: events, streams, and former states of aggregates.
//!
//! Services often use these paths, so they are not reserved: a route of the program shadows the built-in route. The
//! dashboard and the command line therefore read the history below `/cluster/history/`.

mod aggregates;
mod difference;
#[cfg(test)]
mod fuzz;
mod live;
pub(super) mod names;
mod origins;
pub(crate) mod parameters;
pub(super) mod rejection;
mod searches;
mod state_json;
mod states;
mod views;

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use axum::http::Method;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use catga_core::{Fault, Offset, Position, StreamName};
use catga_monitor::CauseTrees;
use catga_runtime::{Events, HistoryCursor, Node};
use tokio::sync::Semaphore;

pub(crate) use self::aggregates::Aggregates;
use self::names::existing_stream;
use self::parameters::Parameters;
use self::rejection::Rejection;
pub(super) use self::states::is_about_states;
use self::views::{Effect, EventList};
use super::AdminState;
use crate::Caller;
use crate::Role;
use crate::base::drain::DrainState;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::{BuiltIn, ParamType, QueryParam};
use crate::response::sse;
use crate::schema::json::named;

/// The default page size.
const LIMIT: usize = 100;

/// The state of the history routes.
#[derive(Clone)]
pub(super) struct HistoryState {
    aggregates: Arc<Aggregates>,
    live_readers: Arc<Semaphore>,
    drain: DrainState,
    trees: CauseTrees,
}

impl HistoryState {
    pub(super) fn new(aggregates: Aggregates, drain: DrainState) -> Self {
        let live_readers = Arc::new(Semaphore::new(live::READERS_MAX));
        Self { aggregates: Arc::new(aggregates), live_readers, drain, trees: CauseTrees::default() }
    }
}

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> Vec<(BuiltIn, Handler<AdminState>)> {
    let events = [
        (EVENTS, handler(events)),
        (EFFECT, handler(effect)),
        (STREAM, handler(stream)),
        (OWN_EVENTS, handler(events)),
        (OWN_EFFECT, handler(effect)),
    ];
    events.into_iter().chain(states::routes()).chain(searches::routes()).collect()
}

const fn param(name: &'static str, kind: ParamType, description: &'static str) -> QueryParam {
    QueryParam { name, kind, description }
}

const NAME: QueryParam = param("name", ParamType::Text, "Events of this name; repeatable");
const TAG: QueryParam =
    param("tag", ParamType::Text, "Events with this tag, such as `sku/tea`; repeatable");
const CORRELATION: QueryParam =
    param("correlation", ParamType::Text, "Events of commands with this correlation id");
const SINCE: QueryParam = param(
    "since",
    ParamType::Text,
    "Events of this time and later, such as `2026-11-21T09:30:00Z`",
);
const AFTER: QueryParam = param("after", ParamType::Text, "Events after this position");
const BEFORE: QueryParam = param("before", ParamType::Text, "Events before this position");
const BACKWARDS: QueryParam =
    param("backwards", ParamType::Flag, "The newest events first; not for live events");
const MOST: QueryParam =
    param("limit", ParamType::UpTo(1000), "At most so many events: 1 to 1000, by default 100");

const EVENTS: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/events",
    name: "HistoryOfAll",
    summary: "Reads recorded events; with `Accept: text/event-stream` live",
    role: Some(Role::Reader),
    query: &[
        param("stream", ParamType::Text, "Events of this stream, such as `order/17`"),
        NAME,
        TAG,
        CORRELATION,
        SINCE,
        AFTER,
        BEFORE,
        BACKWARDS,
        MOST,
    ],
    answer: "The events, and where the next ones are",
    reply: Some(named::<EventList>),
    ..BuiltIn::FOR_OPERATORS
};

const STREAM: BuiltIn = BuiltIn {
    path: "/streams/{category}/{key}",
    name: "HistoryOfStream",
    summary: "Reads the events of one stream; with `Accept: text/event-stream` live",
    params: &[CATEGORY, KEY],
    query: &[NAME, TAG, CORRELATION, SINCE, AFTER, BEFORE, BACKWARDS, MOST],
    ..EVENTS
};

const CATEGORY: (&str, &str) = ("category", "The category of the stream, such as `order`");
const KEY: (&str, &str) =
    ("key", "The key of the stream; the parts of a key of several are joined by `/`");

const EFFECT: BuiltIn = BuiltIn {
    path: "/events/{position}",
    name: "HistoryAtPosition",
    summary: "Reads the events that one command recorded",
    params: &[("position", "The position of the events")],
    query: &[],
    answer: "The events at the position",
    reply: Some(named::<Effect>),
    ..EVENTS
};

const OWN_EVENTS: BuiltIn =
    BuiltIn { path: "/cluster/history/events", name: "CatgaEvents", ..EVENTS };

const OWN_EFFECT: BuiltIn =
    BuiltIn { path: "/cluster/history/events/{position}", name: "CatgaEffect", ..EFFECT };

async fn events(State(state): State<AdminState>, request: Parts) -> Response {
    let read = async {
        let mut parameters = Parameters::of(&request);
        let mut events = state.node.events().all_tenants();
        if let Some(stream) = stream_in(&state.node, &mut parameters, &request).await? {
            events = events.stream_named(stream);
        }
        state.read(events, parameters, &request).await
    };
    state.respond(read.await, &request)
}

/// The parameter `stream`. Blanks around it count only if a stream has them.
async fn stream_in(
    node: &Node,
    parameters: &mut Parameters,
    request: &Parts,
) -> Result<Option<StreamName>, Fault> {
    let Some(trimmed) = parameters.text("stream") else { return Ok(None) };
    if let Some(exact) = Parameters::untrimmed(request).text("stream").filter(|it| *it != trimmed) {
        let exact = names::stream_named(node, &exact).await?;
        if names::has_any(node.events().all_tenants().stream_named(exact.clone())).await? {
            return Ok(Some(exact));
        }
    }
    names::stream_named(node, &trimmed).await.map(Some)
}

async fn stream(
    State(state): State<AdminState>,
    Path((category, key)): Path<(String, String)>,
    request: Parts,
) -> Response {
    let read = async {
        let stream = existing_stream(&state.node, &category, &key).await?;
        let events = state.node.events().all_tenants().stream_named(stream);
        state.read(events, Parameters::of(&request), &request).await
    };
    state.respond(read.await, &request)
}

async fn effect(
    State(state): State<AdminState>,
    Path(place): Path<String>,
    request: Parts,
) -> Response {
    let read = async {
        Parameters::of(&request).finish()?;
        let place =
            parameters::cursor(&place).map_err(|why| Rejection::invalid("position", why))?;
        let (position, offset) = (place.position(), place.position().offset);
        let applied = state.node.position();
        if offset == Offset::ZERO || offset > applied.offset {
            let what =
                format!("nothing is recorded at {position}: this node has applied up to {applied}");
            // `events` fails with a better error if the position belongs to another incarnation.
            state.node.events().all_tenants().after(position).page(1).await?;
            return Err(Rejection::Missing(what));
        }
        let beside = |offset| Position { offset: Offset(offset), ..position };
        let mut events = state
            .node
            .events()
            .all_tenants()
            .after(beside(offset.0 - 1))
            .before(beside(offset.0 + 1));
        let mut found = Vec::new();
        loop {
            let page = events.page(1000).await?;
            let is_wanted = |index| place.index().is_none_or(|wanted| wanted == index);
            let wanted = page.events.iter().filter(|event| is_wanted(event.meta.index));
            found.extend(wanted.map(|event| views::Event::of(state.decoder(&request), event)));
            if !page.has_more {
                break;
            }
            events = events.resume(page.next);
        }
        Ok(Json(Effect { position: position.to_string(), events: found }).into_response())
    };
    state.respond(read.await, &request)
}

impl AdminState {
    /// Answers with a page of `events`, or with a live stream if the client asks for it.
    async fn read(
        &self,
        mut events: Events,
        mut parameters: Parameters,
        request: &Parts,
    ) -> Result<Response, Rejection> {
        for name in parameters.texts("name") {
            events = events.named(name);
        }
        for tag in parameters.texts("tag") {
            events = events.tag(names::tag(&self.node, &tag).await?);
        }
        if let Some(correlation) = parameters.text("correlation") {
            events = events.correlation(correlation);
        }
        if let Some(since) = parameters.one("since", parameters::time) {
            events = events.since(since);
        }
        if let Some(after) = parameters.one("after", parameters::cursor) {
            events = events.after(after);
        }
        if let Some(before) = parameters.one("before", parameters::cursor) {
            events = events.before(before);
        }
        let is_back = parameters.flag("backwards");
        if is_back {
            events = events.backwards();
        }
        let limit = parameters.one("limit", parameters::limit).unwrap_or(LIMIT);
        let next = parameters.finish()?;
        if sse::is_preferred(&request.headers) {
            if is_back {
                // A reconnecting client would get the same events again.
                let why = "live events come oldest first: leave it out, or read pages without \
                           `Accept: text/event-stream`";
                return Err(Rejection::invalid("backwards", why));
            }
            return live::respond(self, events, &request.headers, Caller::of(request));
        }
        let page = events.page(limit).await?;
        let next = next.with(if is_back { "before" } else { "after" }, page.next);
        let events = page
            .events
            .iter()
            .map(|event| views::Event::of(self.decoder(request), event))
            .collect();
        Ok(Json(EventList { events, next, has_more: page.has_more }).into_response())
    }

    /// Only the routes below `/cluster/` decode the events of sagas. Clients of the older routes expect their bytes.
    fn decoder(&self, request: &Parts) -> Option<&Node> {
        request.uri.path().starts_with("/cluster/").then_some(&self.node)
    }

    fn respond(&self, response: Result<Response, Rejection>, request: &Parts) -> Response {
        response.unwrap_or_else(|why| why.problem(self.trace(&request.headers)).into_response())
    }
}

/// The query parameters of a request, used to build the link to the next page.
pub(super) struct NextPage(Vec<(String, String)>);

impl NextPage {
    /// Returns the relative URL of the next page, with `bound` set to `next`.
    fn with(self, bound: &str, next: HistoryCursor) -> String {
        let mut query = form_urlencoded::Serializer::new("?".to_owned());
        query.extend_pairs(self.0.iter().filter(|(name, _)| name != bound));
        query.append_pair(bound, &next.to_string());
        query.finish()
    }
}
