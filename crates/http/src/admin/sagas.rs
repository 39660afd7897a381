//! Shows, cancels and repairs sagas.

mod list;
mod schemas;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Method};
use axum::response::Response;
use catga_core::{Fault, FaultCode};
use catga_runtime::{Node, SagaHandle};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::AdminState;
use super::history::parameters::Parameters;
use super::history::rejection::Rejection;
use super::request::AdminRequest;
use crate::Role;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::{BuiltIn, ParamType, QueryParam};
use crate::request::body;
use crate::request::call_headers::CallHeaders;
use crate::schema::json::named_object;

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> [(BuiltIn, Handler<AdminState>); 8] {
    [
        (list::OPERATION, handler(list::list)),
        (STATUS, handler(status)),
        (CANCEL, handler(cancel)),
        (RETRY, handler(retry)),
        (SKIP, handler(skip)),
        (ACCEPT, handler(accept)),
        (REPLACE, handler(replace)),
        (SETTLE, handler(settle)),
    ]
}

const KEY: QueryParam = QueryParam {
    name: "key",
    kind: ParamType::Text,
    description: "Its key, if the path has `-` in its place. Clients rewrite some keys in a path, such as `..`",
};

const VERSION: QueryParam = QueryParam {
    name: "version",
    kind: ParamType::Count,
    description: "The `version` of its status. If the saga has another one, the response is 409",
};

const PRINCIPAL: QueryParam = QueryParam {
    name: "principal",
    kind: ParamType::Text,
    description: "The caller to whom the key belongs, if it has one",
};

const REASON: QueryParam = QueryParam {
    name: "reason",
    kind: ParamType::Text,
    description: "Required: the reason, which the journal keeps and the status shows",
};

const WITH: QueryParam = QueryParam {
    name: "with",
    kind: ParamType::Text,
    description: "Required: the name of the command in the body",
};

const STEP: QueryParam = QueryParam {
    name: "step",
    kind: ParamType::Count,
    description: "Required: the index of the step in `steps`, from 0",
};

const NOT_RUN: QueryParam = QueryParam {
    name: "notRun",
    kind: ParamType::Flag,
    description: "Says that it has not run. Otherwise the body is the JSON of its reply",
};

const STATUS: BuiltIn = BuiltIn {
    path: "/cluster/sagas/{command}/{key}",
    name: "ShowSaga",
    summary: "Shows a saga, also one that has ended",
    params: &[("command", "The name of its command"), ("key", "Its key")],
    role: Some(Role::Reader),
    query: &[KEY, PRINCIPAL],
    answer: "Its `state`, `reason`, `input`, `steps` and `answer`",
    reply: Some(named_object::<schemas::Run>),
    ..list::OPERATION
};

const RETRY: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/sagas/{command}/{key}/retry",
    name: "RetrySaga",
    summary: "Lets a paused or stuck saga try again",
    query: &[KEY, PRINCIPAL, VERSION],
    status: "204",
    answer: "The request is recorded",
    reply: None,
    role: Some(Role::Operator),
    ..STATUS
};

const CANCEL: BuiltIn = BuiltIn {
    path: "/cluster/sagas/{command}/{key}/cancel",
    name: "CancelSaga",
    summary: "Stops a saga that has not answered, and compensates its steps",
    query: &[KEY, PRINCIPAL, VERSION, REASON],
    ..RETRY
};

const SKIP: BuiltIn = BuiltIn {
    path: "/cluster/sagas/{command}/{key}/skip",
    name: "SkipSagaStep",
    summary: "Skips the step or the compensation that blocks a saga",
    ..RETRY
};

const ACCEPT: BuiltIn = BuiltIn {
    path: "/cluster/sagas/{command}/{key}/accept",
    name: "AcceptSagaStep",
    summary: "Accepts a recorded step in place of the step whose input or name has changed",
    ..RETRY
};

const REPLACE: BuiltIn = BuiltIn {
    path: "/cluster/sagas/{command}/{key}/replace",
    name: "ReplaceSagaCompensation",
    summary: "Runs the command in the body in place of a stuck compensation",
    query: &[KEY, PRINCIPAL, VERSION, WITH],
    takes_body: true,
    role: None,
    ..RETRY
};

const SETTLE: BuiltIn = BuiltIn {
    path: "/cluster/sagas/{command}/{key}/settle",
    name: "SettleSagaStep",
    summary: "Says whether a step or its compensation has run in another application",
    query: &[KEY, PRINCIPAL, VERSION, STEP, NOT_RUN],
    ..REPLACE
};

#[derive(Deserialize)]
struct SagaPath {
    command: String,
    key: String,
}

impl SagaPath {
    /// Returns the saga for this path and the parameters `key` and `principal`.
    async fn saga<'n>(&self, node: &'n Node, query: &mut Parameters) -> SagaHandle<'n> {
        let key = match &*self.key {
            "-" => query.text_or_empty(KEY.name),
            _ => {
                query.one(KEY.name, |_| Err("needs `-` in place of the key in the path".to_owned()))
            }
        };
        let key = key.as_ref().unwrap_or(&self.key);
        let of = |principal| node.sagas().get(self.command.trim(), key, principal);
        let principal = query.text(PRINCIPAL.name);
        // The parameter cannot tell the empty principal from none.
        let is_of_empty = principal.is_none()
            && matches!(of(None).exists().await, Ok(false))
            && matches!(of(Some("")).exists().await, Ok(true));
        of(if is_of_empty { Some("") } else { principal.as_deref() })
    }

    /// The same for a repair, with the name of its operator and the parameter `version`.
    async fn to_repair<'n>(&self, node: &'n Node, request: &mut AdminRequest) -> SagaHandle<'n> {
        let version = request.query.one(VERSION.name, |text| {
            text.trim().parse().map_err(|_| format!("expected a version such as `7`, got `{text}`"))
        });
        let saga = self.saga(node, &mut request.query).await.by(request.operator());
        version.into_iter().fold(saga, SagaHandle::at_version)
    }
}

async fn status(Path(path): Path<SagaPath>, mut request: AdminRequest) -> Response {
    let saga = path.saga(&request.node, &mut request.query).await;
    let advise = |fault: Fault| match fault.code() {
        FaultCode::NotFound => {
            let advice = "the saga of a caller needs `--principal`, as `sagas list` shows it: \
                          `ann`, or with a tenant `ann (acme)`";
            Fault::new(FaultCode::NotFound, format!("{}; {advice}", fault.message()))
        }
        _ => fault,
    };
    request.found(async { saga.status().await.map_err(advise) }).await
}

async fn cancel(Path(path): Path<SagaPath>, mut request: AdminRequest) -> Response {
    let reason = match required(&mut request.query, REASON.name) {
        Ok(reason) => reason,
        Err(why) => return request.reject(why),
    };
    let node = request.node.clone();
    let saga = path.to_repair(&node, &mut request).await;
    // A cancel has no event of its own, so its reason names the operator.
    let reason = match request.operator() {
        "admin-token" => reason,
        operator => format!("{operator}: {reason}"),
    };
    request.recorded(saga.cancel(&reason)).await
}

async fn retry(Path(path): Path<SagaPath>, mut request: AdminRequest) -> Response {
    let node = request.node.clone();
    let saga = path.to_repair(&node, &mut request).await;
    request.recorded(saga.retry()).await
}

async fn skip(Path(path): Path<SagaPath>, mut request: AdminRequest) -> Response {
    let node = request.node.clone();
    let saga = path.to_repair(&node, &mut request).await;
    request.recorded(saga.skip()).await
}

async fn accept(Path(path): Path<SagaPath>, mut request: AdminRequest) -> Response {
    let node = request.node.clone();
    let saga = path.to_repair(&node, &mut request).await;
    request.recorded(saga.accept()).await
}

async fn replace(
    State(state): State<AdminState>,
    Path(path): Path<SagaPath>,
    mut request: AdminRequest,
    headers: HeaderMap,
    json: Body,
) -> Response {
    let is_json = CallHeaders::read(&headers, true).sends_json;
    let json = match body::read(&state.node, &headers, is_json, json, state.body_wait).await {
        Ok(json) => json,
        Err(error) => return error.problem(request.trace).into_response(),
    };
    let command = required(&mut request.query, WITH.name);
    let node = request.node.clone();
    let saga = path.to_repair(&node, &mut request).await;
    match (command, str::from_utf8(catga_host::without_mark(&json))) {
        (Ok(command), Ok(json)) => request.recorded(saga.replace_json(&command, json)).await,
        (Ok(_), Err(_)) => request.reject(Rejection::invalid("body", "is not UTF-8")),
        (Err(why), _) => request.reject(why),
    }
}

async fn settle(
    State(state): State<AdminState>,
    Path(path): Path<SagaPath>,
    mut request: AdminRequest,
    headers: HeaderMap,
    json: Body,
) -> Response {
    let is_json = CallHeaders::read(&headers, true).sends_json;
    let json = match body::read(&state.node, &headers, is_json, json, state.body_wait).await {
        Ok(json) => json,
        Err(error) => return error.problem(request.trace).into_response(),
    };
    let settlement = settlement(&mut request.query, &json);
    let node = request.node.clone();
    let saga = path.to_repair(&node, &mut request).await;
    match settlement {
        Ok((step, reply)) => request.recorded(saga.settle(step, reply)).await,
        Err(why) => request.reject(why),
    }
}

/// The step, and its reply if it has run.
fn settlement<'b>(
    query: &mut Parameters,
    body: &'b [u8],
) -> Result<(usize, Option<&'b str>), Rejection> {
    let step = required(query, STEP.name)?;
    let step = step.parse().map_err(|_| {
        Rejection::invalid(STEP.name, format!("expected a number from 0, got `{step}`"))
    })?;
    let body = str::from_utf8(catga_host::without_mark(body));
    let body = body.map_err(|_| Rejection::invalid("body", "is not UTF-8"))?.trim();
    match (query.flag(NOT_RUN.name), body) {
        (true, "") => Ok((step, None)),
        (true, _) | (false, "") => {
            Err(Rejection::invalid(NOT_RUN.name, "give either this, or the reply as the body"))
        }
        (false, reply) => match serde_json::from_str::<IgnoredAny>(reply) {
            Ok(_) => Ok((step, Some(reply))),
            Err(error) => Err(Rejection::invalid("body", format!("is not JSON: {error}"))),
        },
    }
}

fn required(query: &mut Parameters, name: &'static str) -> Result<String, Rejection> {
    let text = query.text(name).map(|text| text.trim().to_owned());
    text.filter(|text| !text.is_empty())
        .ok_or_else(|| Rejection::invalid(name, "is required, and must not be blank"))
}
