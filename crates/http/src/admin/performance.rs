//! Advice, slow commands, hot streams and profiles of all members.

use axum::http::{Method, StatusCode};
use catga_operator_api::performance::{LastProfile, SlowCommands};

use super::request::{AdminRequest, AdminRoute, Answer, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::response::reply::own_json;
use crate::schema::built_in::named;

/// The length of a profile without `seconds`.
const PROFILE_SECONDS: u64 = 10;

pub(super) const ROUTES: &[AdminRoute] = &[
    (ADVICE, |request| Box::pin(advice(request))),
    (SLOW, |request| Box::pin(slow(request))),
    (HOT_STREAMS, |request| Box::pin(hot_streams(request))),
    (PROFILE, |request| Box::pin(profile(request))),
    (START_PROFILE, |request| Box::pin(start_profile(request))),
];

const ADVICE: BuiltIn = BuiltIn {
    path: "/cluster/advice",
    name: "ListAdvice",
    summary: "Says what slows the cluster down, and what to do about it",
    role: Some(Role::Viewer),
    answer: "The advice; none for a healthy cluster",
    reply: Reply::Named(named!(catga_operator_api::performance::AdviceList, "CatgaAdviceList")),
    ..BuiltIn::FOR_OPERATORS
};

const MESSAGE: QueryParam = QueryParam::text("message", "Only commands of this name");

const LIMIT: QueryParam = QueryParam::up_to(
    "limit",
    256,
    "The most commands of each node in each list: 1 to 256, by default 256",
);

const SLOW: BuiltIn = BuiltIn {
    path: "/cluster/slow",
    name: "ListSlowCommands",
    summary: "Lists the last slow and the last failed commands of each node",
    query: &[MESSAGE, LIMIT],
    answer: "Both lists. A viewer gets no ids and no error texts",
    reply: Reply::Named(named!(SlowCommands, "CatgaSlowCommands")),
    ..ADVICE
};

const HOT_STREAMS: BuiltIn = BuiltIn {
    path: "/cluster/hot-streams",
    name: "ListHotStreams",
    summary: "Lists the streams and tags with the most conflicts and waiting in the last minute",
    answer: "At most 32. A viewer gets only their categories",
    reply: Reply::Named(named!(catga_operator_api::performance::HotStreams, "CatgaHotStreams")),
    ..ADVICE
};

const PROFILE: BuiltIn = BuiltIn {
    path: "/cluster/profile",
    name: "ShowProfile",
    summary: "Shows the running or the last profile",
    answer: "What each node has timed so far",
    reply: Reply::Named(named!(LastProfile, "CatgaLastProfile")),
    ..ADVICE
};

const SECONDS: QueryParam =
    QueryParam::up_to("seconds", 30, "How long it records: 1 to 30, by default 10");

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

async fn advice(request: &mut AdminRequest) -> Answer {
    found(&request.checked()?.state.performance.advice(request.is_viewer()).await)
}

async fn slow(request: &mut AdminRequest) -> Answer {
    let message = request.query.text(MESSAGE.name);
    let most = SlowCommands::LIMIT_MAX;
    let limit = request.query.up_to(LIMIT.name, most as u64).map_or(most, |limit| limit as usize);
    let mut slow = request.checked()?.state.performance.slow(message, limit).await;
    if request.is_viewer() {
        slow.restrict_to_viewer();
    }
    found(&slow)
}

async fn hot_streams(request: &mut AdminRequest) -> Answer {
    let mut hot = request.checked()?.state.performance.hot_streams().await;
    if request.is_viewer() {
        hot.restrict_to_viewer();
    }
    found(&hot)
}

async fn profile(request: &mut AdminRequest) -> Answer {
    found(&request.checked()?.state.performance.profile().await)
}

async fn start_profile(request: &mut AdminRequest) -> Answer {
    let seconds = request.query.up_to(SECONDS.name, LastProfile::SECONDS_MAX);
    let started =
        request.checked()?.state.performance.start_profile(seconds.unwrap_or(PROFILE_SECONDS));
    Ok(own_json(StatusCode::ACCEPTED, &started.await?))
}
