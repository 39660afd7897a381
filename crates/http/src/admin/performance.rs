//! Advice, slow commands, hot streams and profiles of all members.

use axum::extract::State;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use catga_monitor::{AdviceList, HotStreams, LastProfile, SlowCommands};

use super::AdminState;
use super::request::AdminRequest;
use crate::Role;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::{BuiltIn, ParamType, QueryParam};
use crate::schema::json::named;

/// The length of a profile without `seconds`.
const PROFILE_SECONDS: u64 = 10;

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> [(BuiltIn, Handler<AdminState>); 5] {
    [
        (ADVICE, handler(advice)),
        (SLOW, handler(slow)),
        (HOT_STREAMS, handler(hot_streams)),
        (PROFILE, handler(profile)),
        (START_PROFILE, handler(start_profile)),
    ]
}

const ADVICE: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/advice",
    name: "ListAdvice",
    summary: "Says what slows the cluster down, and what to do about it",
    role: Some(Role::Viewer),
    answer: "The advice; none for a healthy cluster",
    reply: Some(named::<AdviceList>),
    ..BuiltIn::FOR_OPERATORS
};

const MESSAGE: QueryParam = QueryParam {
    name: "message",
    kind: ParamType::Text,
    description: "Only commands of this name",
};

const LIMIT: QueryParam = QueryParam {
    name: "limit",
    kind: ParamType::UpTo(256),
    description: "The most commands of each node in each list: 1 to 256, by default 256",
};

const SLOW: BuiltIn = BuiltIn {
    path: "/cluster/slow",
    name: "ListSlowCommands",
    summary: "Lists the last slow and the last failed commands of each node",
    query: &[MESSAGE, LIMIT],
    answer: "Both lists. A viewer gets no ids and no error texts",
    reply: Some(named::<SlowCommands>),
    ..ADVICE
};

const HOT_STREAMS: BuiltIn = BuiltIn {
    path: "/cluster/hot-streams",
    name: "ListHotStreams",
    summary: "Lists the streams and tags with the most conflicts and waiting in the last minute",
    answer: "At most 32. A viewer gets only their categories",
    reply: Some(named::<HotStreams>),
    ..ADVICE
};

const PROFILE: BuiltIn = BuiltIn {
    path: "/cluster/profile",
    name: "ShowProfile",
    summary: "Shows the running or the last profile",
    answer: "What each node has timed so far",
    reply: Some(named::<LastProfile>),
    ..ADVICE
};

const SECONDS: QueryParam = QueryParam {
    name: "seconds",
    kind: ParamType::UpTo(30),
    description: "How long it records: 1 to 30, by default 10",
};

const START_PROFILE: BuiltIn = BuiltIn {
    method: Method::POST,
    name: "StartProfile",
    summary: "Lets all nodes time each poll of their handlers, subscribers and sagas, and each fold",
    role: Some(Role::Operator),
    query: &[SECONDS],
    status: "202",
    answer: "The profile has begun",
    ..PROFILE
};

async fn advice(State(state): State<AdminState>, request: AdminRequest) -> Response {
    let is_viewer = request.is_viewer();
    request.found(async { Ok(state.performance.advice(is_viewer).await) }).await
}

async fn slow(State(state): State<AdminState>, mut request: AdminRequest) -> Response {
    let (message, most) = (request.query.text(MESSAGE.name), SlowCommands::LIMIT_MAX);
    let limit = request.query.one(LIMIT.name, |text| from_one_to(most as u64, text));
    let read = state.performance.slow(message, limit.map_or(most, |limit| limit as usize));
    match request.is_viewer() {
        true => request.found(async { Ok(read.await.for_viewers()) }).await,
        false => request.found(async { Ok(read.await) }).await,
    }
}

async fn hot_streams(State(state): State<AdminState>, request: AdminRequest) -> Response {
    let read = state.performance.hot_streams();
    match request.is_viewer() {
        true => request.found(async { Ok(read.await.for_viewers()) }).await,
        false => request.found(async { Ok(read.await) }).await,
    }
}

async fn profile(State(state): State<AdminState>, request: AdminRequest) -> Response {
    request.found(async { Ok(state.performance.profile().await) }).await
}

async fn start_profile(State(state): State<AdminState>, mut request: AdminRequest) -> Response {
    let seconds = request.query.one(SECONDS.name, |it| from_one_to(LastProfile::SECONDS_MAX, it));
    let started = state.performance.start_profile(seconds.unwrap_or(PROFILE_SECONDS));
    let mut response = request.found(started).await;
    if response.status() == StatusCode::OK {
        *response.status_mut() = StatusCode::ACCEPTED;
    }
    response
}

fn from_one_to(most: u64, text: &str) -> Result<u64, String> {
    let number = text.trim().parse().ok().filter(|number| (1..=most).contains(number));
    number.ok_or_else(|| format!("expected a number from 1 to {most}, got `{text}`"))
}
