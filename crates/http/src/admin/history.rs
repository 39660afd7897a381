//! The history for operators: events, streams, and former states of aggregates.
//!
//! Services often use these paths, so they are not reserved: a route of the program shadows the built-in route.

mod aggregates;
mod difference;
#[cfg(test)]
mod fuzz;
mod live;
mod names;
pub(crate) mod parameters;
pub(super) mod rejection;
mod views;

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use axum::http::Method;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use catga_core::{Offset, Position};
use catga_runtime::{At, Events, HistoryCursor, StateError};
use tokio::sync::Semaphore;
use utoipa::openapi::schema::Type;

pub(crate) use self::aggregates::Aggregates;
use self::difference::changes;
use self::names::existing_stream;
use self::parameters::{Parameters, Point};
use self::rejection::Rejection;
use self::views::{Effect, EventList, PastState, StateChanges, StateVersion};
use super::AdminState;
use crate::Caller;
use crate::openapi::document::{BuiltIn, QueryParam};
use crate::openapi::schema::named;
use crate::response::sse;
use crate::server::drain::DrainState;

/// The default page size.
const LIMIT: usize = 100;

/// The state of the history routes.
#[derive(Clone)]
pub(super) struct HistoryState {
    aggregates: Arc<Aggregates>,
    live_readers: Arc<Semaphore>,
    drain: DrainState,
}

impl HistoryState {
    pub(super) fn new(aggregates: Aggregates, drain: DrainState) -> Self {
        let live_readers = Arc::new(Semaphore::new(live::READERS_MAX));
        Self { aggregates: Arc::new(aggregates), live_readers, drain }
    }
}

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> [(BuiltIn, MethodRouter<AdminState>); 5] {
    [
        (EVENTS, get(events)),
        (EFFECT, get(effect)),
        (STREAM, get(stream)),
        (STATE, get(past_state)),
        (DIFFERENCE, get(difference)),
    ]
}

/// True if the route serves states, which requires an aggregate registered by `Routes::history`.
pub(super) fn is_about_states(operation: &BuiltIn) -> bool {
    [STATE.path, DIFFERENCE.path].contains(&operation.path)
}

const fn param(name: &'static str, kind: Type, description: &'static str) -> QueryParam {
    QueryParam { name, kind, description }
}

const NAME: QueryParam = param("name", Type::String, "Events of this name; repeatable");
const TAG: QueryParam =
    param("tag", Type::String, "Events with this tag, such as `sku/tea`; repeatable");
const CORRELATION: QueryParam =
    param("correlation", Type::String, "Events of commands with this correlation id");
const SINCE: QueryParam =
    param("since", Type::String, "Events of this time and later, such as `2026-11-21T09:30:00Z`");
const AFTER: QueryParam = param("after", Type::String, "Events after this position");
const BEFORE: QueryParam = param("before", Type::String, "Events before this position");
const BACKWARDS: QueryParam =
    param("backwards", Type::Boolean, "The newest events first; not for live events");
const MOST: QueryParam =
    param("limit", Type::Integer, "At most so many events: 1 to 1000, by default 100");

const EVENTS: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/events",
    name: "HistoryOfAll",
    summary: "Reads recorded events; with `Accept: text/event-stream` live",
    for_operators: true,
    params: &[],
    query: &[
        param("stream", Type::String, "Events of this stream, such as `order/17`"),
        NAME,
        TAG,
        CORRELATION,
        SINCE,
        AFTER,
        BEFORE,
        BACKWARDS,
        MOST,
    ],
    takes_body: false,
    status: "200",
    answer: "The events, and where the next ones are",
    reply: Some(named::<EventList>),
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

const STATE: BuiltIn = BuiltIn {
    path: "/streams/{category}/{key}/state",
    name: "StateInHistory",
    summary: "Folds the state that an aggregate had",
    params: &[CATEGORY, KEY],
    query: &[
        param("version", Type::Integer, "After the event with this version"),
        param("position", Type::String, "After everything up to this position"),
        param("time", Type::String, "Before the first event that is later than this time"),
    ],
    answer: "The state; the latest one without parameters",
    reply: Some(named::<PastState>),
    ..EVENTS
};

const DIFFERENCE: BuiltIn = BuiltIn {
    path: "/streams/{category}/{key}/diff",
    name: "StateChanges",
    summary: "Compares two states that an aggregate had",
    params: &[CATEGORY, KEY],
    query: &[
        param(
            "from",
            Type::String,
            "A version, a position or a time; by default the version before `to`",
        ),
        param("to", Type::String, "A version, a position or a time; by default the latest version"),
    ],
    answer: "What differs between the states",
    reply: Some(named::<StateChanges>),
    ..EVENTS
};

async fn events(State(state): State<AdminState>, request: Parts) -> Response {
    let read = async {
        let mut parameters = Parameters::of(&request);
        let mut events = state.node.events();
        if let Some(stream) = parameters.text("stream") {
            events = events.stream_named(names::stream_named(&state.node, &stream).await?);
        }
        state.read(events, parameters, &request).await
    };
    state.respond(read.await, &request)
}

async fn stream(
    State(state): State<AdminState>,
    Path((category, key)): Path<(String, String)>,
    request: Parts,
) -> Response {
    let read = async {
        let stream = existing_stream(&state.node, &category, &key).await?;
        let events = state.node.events().stream_named(stream);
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
            state.node.events().after(position).page(1).await?;
            return Err(Rejection::Missing(what));
        }
        let beside = |offset| Position { offset: Offset(offset), ..position };
        let mut events =
            state.node.events().after(beside(offset.0 - 1)).before(beside(offset.0 + 1));
        let mut found = Vec::new();
        loop {
            let page = events.page(1000).await?;
            let is_wanted = |index| place.index().is_none_or(|wanted| wanted == index);
            let wanted = page.events.iter().filter(|event| is_wanted(event.meta.index));
            found.extend(wanted.map(views::Event::of));
            if !page.has_more {
                break;
            }
            events = events.resume(page.next);
        }
        Ok(Json(Effect { position: position.to_string(), events: found }).into_response())
    };
    state.respond(read.await, &request)
}

async fn past_state(
    State(state): State<AdminState>,
    Path((category, key)): Path<(String, String)>,
    request: Parts,
) -> Response {
    let read = async {
        let mut parameters = Parameters::of(&request);
        let at = parameters.state_point();
        parameters.finish()?;
        let aggregate = state.history.aggregates.get(&category)?;
        let stream = existing_stream(&state.node, &category, &key).await?;
        let past = aggregate.at(&state.node, stream.clone(), at?).await?;
        Ok(Json(PastState::new(&stream, past)).into_response())
    };
    state.respond(read.await, &request)
}

async fn difference(
    State(state): State<AdminState>,
    Path((category, key)): Path<(String, String)>,
    request: Parts,
) -> Response {
    let read = async {
        let mut parameters = Parameters::of(&request);
        let (from, to) = (parameters.one("from", Point::parse), parameters.one("to", Point::parse));
        parameters.finish()?;
        let aggregate = state.history.aggregates.get(&category)?;
        let stream = existing_stream(&state.node, &category, &key).await?;
        let at = async |at| aggregate.at(&state.node, stream.clone(), at).await;
        let to = at(to.map_or(At::Latest, |Point(at)| at)).await?;
        let is_chosen = from.is_some();
        let from = match from {
            Some(Point(from)) => from,
            None => At::Version(to.version - 1),
        };
        // Version 0 has no state, but can still be compared.
        let from = match at(from).await {
            Err(StateError::NoVersion { version: 0, .. }) => None,
            Err(StateError::Forgotten { .. }) if !is_chosen => None,
            past => Some(past?),
        };
        let before = from.as_ref().map(|from| &from.state);
        let changes = changes(before, &to.state);
        Ok(Json(StateChanges {
            stream: stream.to_string(),
            from: from.as_ref().map(StateVersion::of),
            to: StateVersion::of(&to),
            changes,
        })
        .into_response())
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
        if sse::is_accepted(&request.headers) {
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
        let events = page.events.iter().map(views::Event::of).collect();
        Ok(Json(EventList { events, next, has_more: page.has_more }).into_response())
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
