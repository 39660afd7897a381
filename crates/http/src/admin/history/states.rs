//! The routes of the states that aggregates had, and of their differences.

use std::sync::Arc;

use catga_operator_api::history::{PastState, ServedAggregates, StateChanges, StateVersion};
use catga_runtime::{At, StateError};
use catga_vocabulary::StreamName;
use serde_json::Value;

use super::difference::changes;
use super::names::existing_stream;
use super::parameters::{Parameters, Point};
use super::{CATEGORY, EVENTS, KEY, Rejection};
use crate::admin::request::{AdminRequest, AdminRoute, Answer, found};
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::schema::built_in::named;

pub(in crate::admin) const ROUTES: &[AdminRoute] = &[
    (STATE, |request| Box::pin(past_state(request))),
    (DIFFERENCE, |request| Box::pin(difference(request))),
    (OPERATOR_STATE, |request| Box::pin(past_state(request))),
    (OPERATOR_DIFFERENCE, |request| Box::pin(difference(request))),
    (AGGREGATES, |request| Box::pin(aggregates(request))),
];

/// True if the route is described only if `Routes::history` has registered an aggregate.
pub(in crate::admin) fn is_about_states(operation: &BuiltIn) -> bool {
    [STATE.path, DIFFERENCE.path].contains(&operation.path)
}

const STREAM: QueryParam = QueryParam::text("stream", "Required: a stream, such as `order/17`");
const VERSION: QueryParam = QueryParam::count("version", "After the event with this version");
const POSITION: QueryParam = QueryParam::text("position", "After everything up to this position");
const TIME: QueryParam =
    QueryParam::text("time", "Before the first event that is later than this time");
const ORIGINS: QueryParam =
    QueryParam::flag("origins", "Adds the version that last set each field");
const FROM: QueryParam =
    QueryParam::text("from", "A version, a position or a time; by default the version before `to`");
const TO: QueryParam =
    QueryParam::text("to", "A version, a position or a time; by default the latest version");

const STATE: BuiltIn = BuiltIn {
    path: "/streams/{category}/{key}/state",
    name: "StateInHistory",
    summary: "Folds the state that an aggregate had",
    params: &[CATEGORY, KEY],
    query: &[VERSION, POSITION, TIME, ORIGINS],
    answer: "The state; the latest one without parameters",
    reply: Reply::Named(named!(PastState, "HistoryState")),
    ..EVENTS
};

const DIFFERENCE: BuiltIn = BuiltIn {
    path: "/streams/{category}/{key}/diff",
    name: "StateChanges",
    summary: "Compares two states that an aggregate had",
    params: &[CATEGORY, KEY],
    query: &[FROM, TO],
    answer: "What differs between the states",
    reply: Reply::Named(named!(StateChanges, "HistoryStateChanges")),
    ..EVENTS
};

const OPERATOR_STATE: BuiltIn = BuiltIn {
    path: "/cluster/history/state",
    name: "CatgaState",
    params: &[],
    query: &[STREAM, VERSION, POSITION, TIME, ORIGINS],
    ..STATE
};

const OPERATOR_DIFFERENCE: BuiltIn = BuiltIn {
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
    reply: Reply::Named(named!(ServedAggregates, "CatgaAggregates")),
    ..EVENTS
};

async fn aggregates(request: &mut AdminRequest) -> Answer {
    let categories = request.state.history.aggregates.categories();
    found(&ServedAggregates { categories: categories.map(str::to_owned).collect() })
}

/// Finishes the parameters, and finds the stream and its category.
async fn subject(
    request: &AdminRequest,
    mut parameters: Parameters,
) -> Result<(String, StreamName), Rejection> {
    super::try_catch_up(&request.node).await;
    if request.path.is_some() {
        let category = request.param("category");
        let key = request.param("key");
        parameters.finish()?;
        request.state.history.aggregates.get(&category)?;
        let stream = existing_stream(&request.node, &category, &key).await?;
        return Ok((category, stream));
    }
    let stream = super::stream_in(&request.node, &mut parameters, &request.head).await?;
    parameters.finish()?;
    let stream = stream.ok_or_else(|| Rejection::invalid(STREAM.name, "is required"))?;
    Ok((stream.category().to_owned(), stream))
}

async fn past_state(request: &mut AdminRequest) -> Answer {
    let mut parameters = Parameters::of(&request.head);
    let at = parameters.state_point();
    let has_origins = parameters.flag(ORIGINS.name);
    let (category, stream) = subject(request, parameters).await?;
    let node = request.node.clone();
    let aggregates = Arc::clone(&request.state.history.aggregates);
    let past = aggregates.get(&category)?.at(&node, stream.clone(), at?).await?;
    let version = past.version;
    let mut past = PastState {
        stream: stream.to_string(),
        version: version_of(&past),
        state: past.state,
        origins: None,
    };
    if has_origins {
        let scan = move |budget| async move {
            let origins = aggregates.get(&category)?.origins(node, stream, version, budget);
            origins.await.map_err(Rejection::from)
        };
        past.origins = Some(request.state.scans.run(scan).await??);
    }
    found(&past)
}

async fn difference(request: &mut AdminRequest) -> Answer {
    let mut parameters = Parameters::of(&request.head);
    let from = parameters.one("from", Point::parse);
    let to = parameters.one("to", Point::parse);
    let (category, stream) = subject(request, parameters).await?;
    let aggregate = request.state.history.aggregates.get(&category)?;
    let (from, to) = if from.is_none() && to.is_none() {
        aggregate.last_change(&request.node, stream.clone()).await?
    } else {
        let at = |at| aggregate.at(&request.node, stream.clone(), at);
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
        (from, to)
    };
    let before = from.as_ref().map(|from| &from.state);
    let changes = changes(before, &to.state);
    found(&StateChanges {
        stream: stream.to_string(),
        from: from.as_ref().map(version_of),
        to: version_of(&to),
        changes,
    })
}

fn version_of(past: &catga_runtime::PastState<Value>) -> StateVersion {
    StateVersion {
        version: past.version,
        position: past.position.to_string(),
        at: past.at.to_string(),
    }
}
