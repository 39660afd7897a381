//! The status of a job as a client gets it, with its schema.

use catga_runtime::{Progress, SendState};
use catga_vocabulary::DomainError;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::schema::json::object;
use crate::schema::reply_schema::{Composed, ReplySchema, SchemaSource};

/// The reply of a [`job_status`](crate::job_status) route. `R` is the reply of the job's command.
///
/// Its `state` is `waiting`, `running`, `done`, `rejected`, `failed`, `expired`, `cancelled` or `saga-begun`. It never
/// has the error of a failed attempt.
///
/// ```
/// use catga::http::JobStatus;
/// use catga::{NoError, SendState};
///
/// let status = JobStatus::from(SendState::<_, NoError>::Done("/files/7"));
/// assert_eq!(serde_json::to_string(&status).unwrap(), r#"{"state":"done","reply":"/files/7"}"#);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobStatus<R> {
    state: State,
    #[serde(skip_serializing_if = "Option::is_none")]
    progress: Option<Progress>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reply: Option<R>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rejection: Option<JobRejection>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum State {
    Waiting,
    Running,
    Done,
    Rejected,
    Failed,
    Expired,
    Cancelled,
    SagaBegun,
}

/// What the problem document of a direct call would tell of the rejection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct JobRejection {
    code: String,
    detail: String,
}

impl<R> JobStatus<R> {
    const fn of(state: State) -> Self {
        Self { state, progress: None, reply: None, rejection: None }
    }

    /// A job that runs, and has reported no progress.
    pub(crate) const fn running() -> Self {
        Self::of(State::Running)
    }
}

impl<R, E: DomainError> From<SendState<R, E>> for JobStatus<R> {
    fn from(state: SendState<R, E>) -> Self {
        match state {
            SendState::Running { progress, .. } => {
                Self { progress: Some(progress), ..Self::running() }
            }
            SendState::Done(reply) => Self { reply: Some(reply), ..Self::of(State::Done) },
            SendState::Rejected(error) => {
                let code = error.code().to_owned();
                let rejection = Some(JobRejection { code, detail: error.to_string() });
                Self { rejection, ..Self::of(State::Rejected) }
            }
            SendState::Dead => Self::of(State::Failed),
            SendState::Expired => Self::of(State::Expired),
            SendState::Cancelled => Self::of(State::Cancelled),
            SendState::SagaBegun => Self::of(State::SagaBegun),
            // `Pending` is the only other state.
            _ => Self::of(State::Waiting),
        }
    }
}

impl<R: ReplySchema<Kind>, Kind> ReplySchema<Composed<Kind>> for JobStatus<R> {
    const SCHEMA_SOURCE: SchemaSource = SchemaSource {
        name: || "JobStatus".into(),
        root: || schema(&(R::SCHEMA_SOURCE.root)()),
        nested: R::SCHEMA_SOURCE.nested,
    };
}

fn schema(reply: &Value) -> Value {
    let states =
        ["waiting", "running", "done", "rejected", "failed", "expired", "cancelled", "saga-begun"];
    let count = object! { "type": "integer", "format": "int64", "minimum": 0 };
    let text = object! { "type": "string" };
    let progress = object! {
        "type": "object",
        "description": "Only while the job is `running`, and has reported how far it is",
        "required": ["done", "total"],
        "properties": object! { "done": count, "total": count },
    };
    let rejection = object! {
        "type": "object",
        "description": "Only if the job is `rejected`",
        "required": ["code", "detail"],
        "properties": object! { "code": text, "detail": text },
    };
    object! {
        "type": "object",
        "description": "The status of a job. It has a `reply` once the job is `done`",
        "required": ["state"],
        "properties": object! {
            "state": object! { "type": "string", "enum": states },
            "progress": progress,
            "reply": reply,
            "rejection": rejection,
        },
    }
}
