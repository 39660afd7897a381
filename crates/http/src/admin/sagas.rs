//! Shows, cancels and repairs sagas.

mod list;

use axum::http::Method;
use catga_operator_api::sagas::SagaRun;
use catga_runtime::SagaHandle;
use catga_vocabulary::{Fault, FaultCode};
use serde::de::IgnoredAny;

use super::history::parameters::Parameters;
use super::history::rejection::Rejection;
use super::request::{AdminRequest, AdminRoute, Answer, done, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] = &[
    (list::OPERATION, |request| Box::pin(list::list(request))),
    (STATUS, |request| Box::pin(status(request))),
    (CANCEL, |request| Box::pin(cancel(request))),
    (RETRY, |request| Box::pin(retry(request))),
    (SKIP, |request| Box::pin(skip(request))),
    (ACCEPT, |request| Box::pin(accept(request))),
    (REPLACE, |request| Box::pin(replace(request))),
    (SETTLE, |request| Box::pin(settle(request))),
];

const KEY: QueryParam = QueryParam::text(
    "key",
    "Its key, if the path has `-` in its place. Clients rewrite some keys in a path, such as `..`",
);

const VERSION: QueryParam = QueryParam::count(
    "version",
    "The `version` of its status. If the saga has another one, the response is 409",
);

const PRINCIPAL: QueryParam =
    QueryParam::text("principal", "The caller to whom the key belongs, if it has one");

const REASON: QueryParam = QueryParam::text(
    "reason",
    "Required: the reason, which the journal keeps and the status shows",
);

const WITH: QueryParam = QueryParam::text("with", "Required: the name of the command in the body");

const STEP: QueryParam =
    QueryParam::count("step", "Required: the index of the step in `steps`, from 0");

const NOT_RUN: QueryParam = QueryParam::flag(
    "notRun",
    "Says that it has not run. Otherwise the body is the JSON of its reply",
);

const STATUS: BuiltIn = BuiltIn {
    path: "/cluster/sagas/{command}/{key}",
    name: "ShowSaga",
    summary: "Shows a saga, also one that has ended",
    params: &[("command", "The name of its command"), ("key", "Its key")],
    role: Some(Role::Reader),
    query: &[KEY, PRINCIPAL],
    answer: "Its `state`, `reason`, `input`, `steps` and `answer`",
    reply: Reply::Named(named!(SagaRun, "CatgaSagaRun")),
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
    reply: Reply::Empty,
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

/// The saga of the path and of the parameters `key` and `principal`. All other parameters must have been read.
async fn saga(request: &mut AdminRequest) -> Result<SagaHandle<'_>, Rejection> {
    let command = request.param("command");
    let in_path = request.param("key");
    let query = &mut request.query;
    let key = match &*in_path {
        "-" => query.text_or_empty(KEY.name),
        _ => query.one(KEY.name, |_| Err("needs `-` in place of the key in the path".to_owned())),
    };
    let key = key.unwrap_or(in_path);
    let principal = query.text(PRINCIPAL.name);
    let node = &request.checked()?.node;
    let of = |principal| node.sagas().get(command.trim(), &key, principal);
    // The parameter cannot tell the empty principal from none.
    let is_of_empty = principal.is_none()
        && matches!(of(None).exists().await, Ok(false))
        && matches!(of(Some("")).exists().await, Ok(true));
    Ok(of(if is_of_empty { Some("") } else { principal.as_deref() }))
}

/// The same for a repair, with the name of its operator and the parameter `version`.
async fn to_repair(request: &mut AdminRequest) -> Result<SagaHandle<'_>, Rejection> {
    let version = request.query.one(VERSION.name, |text| {
        text.trim().parse().map_err(|_| format!("expected a version such as `7`, got `{text}`"))
    });
    let operator = request.operator().to_owned();
    let saga = saga(request).await?.by(&operator);
    Ok(version.into_iter().fold(saga, SagaHandle::at_version))
}

async fn status(request: &mut AdminRequest) -> Answer {
    let advise = |fault: Fault| match fault.code() {
        FaultCode::NotFound => {
            let advice = "the saga of a caller needs `--principal`, as `sagas list` shows it: \
                          `ann`, or with a tenant `ann (acme)`";
            Fault::new(FaultCode::NotFound, format!("{}; {advice}", fault.message()))
        }
        _ => fault,
    };
    found(&SagaRun::from(saga(request).await?.status().await.map_err(advise)?))
}

async fn cancel(request: &mut AdminRequest) -> Answer {
    let reason = required(&mut request.query, REASON.name)?;
    // A cancel has no event of its own, so its reason names the operator.
    let reason = match request.operator() {
        "admin-token" => reason,
        operator => format!("{operator}: {reason}"),
    };
    done(to_repair(request).await?.cancel(&reason).await)
}

async fn retry(request: &mut AdminRequest) -> Answer {
    done(to_repair(request).await?.retry().await)
}

async fn skip(request: &mut AdminRequest) -> Answer {
    done(to_repair(request).await?.skip().await)
}

async fn accept(request: &mut AdminRequest) -> Answer {
    done(to_repair(request).await?.accept().await)
}

async fn replace(request: &mut AdminRequest) -> Answer {
    let command = required(&mut request.query, WITH.name)?;
    let json = body_text(request)?;
    done(to_repair(request).await?.replace_json(&command, &json).await)
}

async fn settle(request: &mut AdminRequest) -> Answer {
    let step = required(&mut request.query, STEP.name)?;
    let step = step.parse().map_err(|_| {
        Rejection::invalid(STEP.name, format!("expected a number from 0, got `{step}`"))
    })?;
    let body = body_text(request)?;
    let reply = match (request.query.flag(NOT_RUN.name), body.trim()) {
        (true, "") => Ok(None),
        (true, _) | (false, "") => {
            Err(Rejection::invalid(NOT_RUN.name, "give either this, or the reply as the body"))
        }
        (false, reply) => match serde_json::from_slice::<IgnoredAny>(reply.as_bytes()) {
            Ok(_) => Ok(Some(reply)),
            Err(error) => Err(Rejection::invalid("body", format!("is not JSON: {error}"))),
        },
    }?;
    done(to_repair(request).await?.settle(step, reply).await)
}

fn body_text(request: &AdminRequest) -> Result<String, Rejection> {
    let text = str::from_utf8(catga_host::without_mark(&request.body));
    text.map(str::to_owned).map_err(|_| Rejection::invalid("body", "is not UTF-8"))
}

fn required(query: &mut Parameters, name: &'static str) -> Result<String, Rejection> {
    let text = query.text(name).map(|text| text.trim().to_owned());
    text.filter(|text| !text.is_empty())
        .ok_or_else(|| Rejection::invalid(name, "is required, and must not be blank"))
}
