//! The routes of the states that aggregates had, and of their differences.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use catga_core::StreamName;
use catga_runtime::{At, StateError};
use serde::Serialize;
use utoipa::ToSchema;

use super::difference::changes;
use super::names::existing_stream;
use super::parameters::{Parameters, Point};
use super::views::{PastState, StateChanges, StateVersion};
use super::{AdminState, CATEGORY, EVENTS, KEY, Rejection, param};
use crate::base::handler::{Handler, handler};
use crate::openapi::document::{BuiltIn, ParamType, QueryParam};
use crate::schema::json::named;

/// The category and the key, if they are in the path.
type InPath = Option<Path<(String, String)>>;

pub(super) fn routes() -> [(BuiltIn, Handler<AdminState>); 5] {
    [
        (STATE, handler(past_state)),
        (DIFFERENCE, handler(difference)),
        (OWN_STATE, handler(|state, request| past_state(state, None, request))),
        (OWN_DIFFERENCE, handler(|state, request| difference(state, None, request))),
        (AGGREGATES, handler(aggregates)),
    ]
}

/// True if the route is described only if `Routes::history` has registered an aggregate.
pub(in crate::admin) fn is_about_states(operation: &BuiltIn) -> bool {
    [STATE.path, DIFFERENCE.path].contains(&operation.path)
}

const STREAM: QueryParam =
    param("stream", ParamType::Text, "Required: a stream, such as `order/17`");
const VERSION: QueryParam = param("version", ParamType::Count, "After the event with this version");
const POSITION: QueryParam =
    param("position", ParamType::Text, "After everything up to this position");
const TIME: QueryParam =
    param("time", ParamType::Text, "Before the first event that is later than this time");
const ORIGINS: QueryParam =
    param("origins", ParamType::Flag, "Adds the version that last set each field");
const FROM: QueryParam = param(
    "from",
    ParamType::Text,
    "A version, a position or a time; by default the version before `to`",
);
const TO: QueryParam =
    param("to", ParamType::Text, "A version, a position or a time; by default the latest version");

const STATE: BuiltIn = BuiltIn {
    path: "/streams/{category}/{key}/state",
    name: "StateInHistory",
    summary: "Folds the state that an aggregate had",
    params: &[CATEGORY, KEY],
    query: &[VERSION, POSITION, TIME, ORIGINS],
    answer: "The state; the latest one without parameters",
    reply: Some(named::<PastState>),
    ..EVENTS
};

const DIFFERENCE: BuiltIn = BuiltIn {
    path: "/streams/{category}/{key}/diff",
    name: "StateChanges",
    summary: "Compares two states that an aggregate had",
    params: &[CATEGORY, KEY],
    query: &[FROM, TO],
    answer: "What differs between the states",
    reply: Some(named::<StateChanges>),
    ..EVENTS
};

const OWN_STATE: BuiltIn = BuiltIn {
    path: "/cluster/history/state",
    name: "CatgaState",
    params: &[],
    query: &[STREAM, VERSION, POSITION, TIME, ORIGINS],
    ..STATE
};

const OWN_DIFFERENCE: BuiltIn = BuiltIn {
    path: "/cluster/history/diff",
    name: "CatgaStateChanges",
    params: &[],
    query: &[STREAM, FROM, TO],
    ..DIFFERENCE
};

const AGGREGATES: BuiltIn = BuiltIn {
    path: "/cluster/history/aggregates",
    name: "CatgaAggregates",
    summary: "Lists the aggregates whose states are served",
    query: &[],
    answer: "Their categories",
    reply: Some(named::<Served>),
    ..EVENTS
};

/// The aggregates that the program names with `Routes::history`.
#[derive(Serialize, ToSchema)]
#[schema(as = CatgaAggregates)]
struct Served {
    /// The categories of their streams.
    categories: Vec<String>,
}

async fn aggregates(State(state): State<AdminState>) -> Json<Served> {
    Json(Served { categories: state.history.aggregates.categories().map(str::to_owned).collect() })
}

/// Finishes the parameters, and finds the stream and its category.
async fn subject(
    state: &AdminState,
    in_path: InPath,
    mut parameters: Parameters,
    request: &Parts,
) -> Result<(String, StreamName), Rejection> {
    if let Some(Path((category, key))) = in_path {
        parameters.finish()?;
        state.history.aggregates.get(&category)?;
        let stream = existing_stream(&state.node, &category, &key).await?;
        return Ok((category, stream));
    }
    let stream = super::stream_in(&state.node, &mut parameters, request).await?;
    parameters.finish()?;
    let stream = stream.ok_or_else(|| Rejection::invalid(STREAM.name, "is required"))?;
    Ok((stream.category().to_owned(), stream))
}

async fn past_state(State(state): State<AdminState>, in_path: InPath, request: Parts) -> Response {
    let read = async {
        let mut parameters = Parameters::of(&request);
        let (at, has_origins) = (parameters.state_point(), parameters.flag(ORIGINS.name));
        let (category, stream) = subject(&state, in_path, parameters, &request).await?;
        let (node, aggregates) = (state.node.clone(), Arc::clone(&state.history.aggregates));
        let past = aggregates.get(&category)?.at(&node, stream.clone(), at?).await?;
        let (version, mut past) = (past.version, PastState::new(&stream, past));
        if has_origins {
            let scan = move |budget| async move {
                let origins = aggregates.get(&category)?.origins(node, stream, version, budget);
                origins.await.map_err(Rejection::from)
            };
            past.origins = Some(state.scans.run(scan).await??);
        }
        Ok(Json(past).into_response())
    };
    state.respond(read.await, &request)
}

async fn difference(State(state): State<AdminState>, in_path: InPath, request: Parts) -> Response {
    let read = async {
        let mut parameters = Parameters::of(&request);
        let (from, to) = (parameters.one("from", Point::parse), parameters.one("to", Point::parse));
        let (category, stream) = subject(&state, in_path, parameters, &request).await?;
        let aggregate = state.history.aggregates.get(&category)?;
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
