//! Writes the answer of a callee as a response, and reads the response back at the caller.
//!
//! A reply is the body of a response with the status 200. A rejection or a fault is a problem document in JSON, as on
//! HTTP routes. Headers say whether the answer is recorded, and what else the caller must know for a retry.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use catga_calls::{CallResponse, Headers, header};
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{EncodedRejection, Fault, FaultCode, FieldFault, Outcome, Position};
use prost::Message;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::description;
use super::request::OWN_FORMAT;
use crate::command::jobs::GotEvents;

/// The prefixes of the `type` of a problem document.
const REJECTION: &str = "urn:catga:refusal:";
const FAULT: &str = "urn:catga:fault:";

/// The codes of `Said::Withdrawn` and `Said::NotRepeated`. Both are sent as faults, but have no `FaultCode`.
const WITHDRAWN: &str = "withdrawn";
const NOT_REPEATED: &str = "not-repeated";

/// What a callee says about a call. Payloads use the message's own format, unless the caller has asked for JSON.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Said {
    Reply(Bytes),
    Rejection(EncodedRejection),
    Fault(Fault),
    /// The work item has not run, and never will.
    Withdrawn,
    /// The callee refuses a repeated call, because its handler takes no `Tx` and so might run twice.
    NotRepeated,
}

/// The answer of a callee.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CallAnswer {
    pub(crate) said: Said,
    /// The position of the effect that recorded the answer under the call's idempotency key. `None` if the answer is
    /// not recorded, so that repeating the call may get a different one.
    pub(crate) recorded_at: Option<Position>,
    /// If a work item has begun a saga, the offset of the saga's first effect. The answer may be recorded much later.
    pub(crate) saga_begun: Option<u64>,
    /// True if the handler takes no `Tx`. Such a handler may have changed something even if it has failed.
    pub(crate) is_external: bool,
    /// True if the handler has failed or rejected the call after it had a side effect.
    pub(crate) has_side_effects: bool,
    /// If the call began a saga, the events which that saga has received. The caller's later sagas must skip them.
    pub(crate) got: GotEvents,
    /// Set if the handler ran and failed. A duration above zero postpones the caller's work item without using up one
    /// of its attempts. Zero means that the failure counts as a normal attempt.
    pub(crate) postponed: Option<Duration>,
}

/// The details of a rejection that can only be read from its Rust type, which only the callee's handler knows.
pub(crate) struct Rejected {
    pub(crate) code: &'static str,
    pub(crate) text: String,
    pub(crate) status: u16,
    pub(crate) is_transient: bool,
    /// The rejection as JSON, for a caller that wants JSON.
    pub(crate) value: Option<Value>,
}

/// The JSON body of a response that is not a reply. `encoded` holds a rejection, serialized in the message's own format
/// and then encoded in Base64.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Problem {
    r#type: String,
    title: String,
    status: u16,
    detail: String,
    code: String,
    outcome: String,
    retryable: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    errors: Vec<InvalidField>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    encoded: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct InvalidField {
    field: String,
    detail: String,
}

impl From<StepResult> for Said {
    fn from(result: StepResult) -> Self {
        match result {
            StepResult::Reply(reply) => Self::Reply(reply),
            StepResult::Rejection(error) => Self::Rejection(error),
            StepResult::Fault(fault) => Self::Fault(fault),
            StepResult::Event(_) => Self::Fault(Fault::internal("an event is no answer")),
        }
    }
}

impl From<Fault> for CallAnswer {
    fn from(fault: Fault) -> Self {
        Self::unrecorded(Said::Fault(fault))
    }
}

impl CallAnswer {
    pub(crate) fn unrecorded(said: Said) -> Self {
        Self {
            said,
            recorded_at: None,
            saga_begun: None,
            is_external: false,
            has_side_effects: false,
            got: GotEvents::default(),
            postponed: None,
        }
    }

    pub(crate) fn fault(&self) -> Option<&Fault> {
        if let Said::Fault(fault) = &self.said { Some(fault) } else { None }
    }

    /// Writes the response. `rejected` describes a rejection, and is `None` for any other answer.
    pub(crate) fn into_response(self, is_json: bool, rejected: Option<Rejected>) -> CallResponse {
        let mut headers = Headers::default();
        if let Some(position) = self.recorded_at {
            headers.set(header::RECORDED, true);
            headers.set(header::POSITION, position);
        }
        if let Some(offset) = self.saga_begun {
            headers.set(header::SAGA_BEGUN, offset);
        }
        if self.is_external {
            headers.set(header::EXTERNAL, true);
        }
        if let Some(wait) = self.postponed {
            headers.set(header::POSTPONED, wait.as_millis());
        }
        if !self.got.is_empty() {
            headers.set(header::GOT, BASE64_STANDARD.encode(self.got.encode_to_vec()));
        }

        let mut problem = match (self.said, rejected) {
            (Said::Reply(body), _) => {
                // Without a content type, a proxy would guess one.
                let media = if is_json { "application/json" } else { OWN_FORMAT };
                headers.set(header::CONTENT_TYPE, media);
                return CallResponse { status: 200, headers, body };
            }
            (Said::Rejection(encoded), Some(rejected)) => Problem {
                retryable: rejected.is_transient,
                encoded: (!is_json).then(|| BASE64_STANDARD.encode(encoded.payload)),
                value: rejected.value,
                ..Problem::new(REJECTION, rejected.code, rejected.status, rejected.text)
            },
            (Said::Rejection(_), None) => {
                let fault = Fault::new(FaultCode::Unreadable, "cannot decode the rejection");
                Problem::of(&fault.with_outcome(Outcome::Unknown))
            }
            (Said::Fault(fault), _) => {
                if let Some(wait) = fault.retry_after() {
                    headers.set("Retry-After", wait.as_secs() + 1);
                }
                Problem::of(&fault)
            }
            (Said::Withdrawn, _) => Problem::new(
                FAULT,
                WITHDRAWN,
                409,
                "the job was withdrawn before it ran".to_owned(),
            ),
            (Said::NotRepeated, _) => {
                let detail = "the handler takes no `Tx`, so it does not run a repeated call";
                Problem::new(FAULT, NOT_REPEATED, 409, detail.to_owned())
            }
        };

        if self.has_side_effects {
            headers.set(header::SIDE_EFFECTS, true);
        }
        // Report side effects as the outcome `unknown`, but only to a caller that wants JSON. A calling node reads the
        // header above instead. With the outcome `unknown`, a fault such as `denied` would get the status 504 on that
        // node.
        if self.has_side_effects && is_json {
            problem.outcome = "unknown".to_owned();
            problem.retryable = problem.retryable && !self.is_external;
        }
        if (self.is_external || self.has_side_effects) && problem.status == 503 {
            // Do not send 503: a proxy takes it to mean that the request has not run, and its retry would run the
            // handler again.
            problem.status = 504;
        }
        headers.set(header::CONTENT_TYPE, "application/problem+json");
        let body = serde_json::to_vec(&problem).expect("a problem can be written as JSON");
        CallResponse { status: problem.status, headers, body: body.into() }
    }

    /// Reads the response to the message `name`.
    ///
    /// # Errors
    /// If the response does not come from a Catga node, as with a proxy's error page.
    pub(crate) fn read(name: &str, response: CallResponse) -> Result<Self, String> {
        let CallResponse { status, headers, body } = response;
        let is_set = |name| headers.get(name) == Some("true");

        let said = if status == 200 && has_type_of_reply(name, &headers) {
            Said::Reply(body)
        } else {
            let seconds = headers.get("Retry-After").and_then(|text| text.parse().ok());
            let wait = seconds.map(Duration::from_secs);
            let problem = serde_json::from_slice::<Problem>(&body).ok();
            let said = problem.and_then(|problem| problem.into_said(wait));
            said.ok_or_else(|| {
                format!("a response with the status {status} is not that of an export")
            })?
        };

        let mut recorded_at = None;
        if is_set(header::RECORDED) {
            recorded_at = headers.get(header::POSITION).and_then(|text| text.parse().ok());
        }
        let postponed_ms = headers.get(header::POSTPONED).and_then(|text| text.parse().ok());
        let got = match headers.get(header::GOT) {
            Some(text) => decode_got(text).unwrap_or_else(GotEvents::unknown),
            None => GotEvents::default(),
        };
        Ok(Self {
            said,
            recorded_at,
            saga_begun: headers.get(header::SAGA_BEGUN).and_then(|text| text.parse().ok()),
            is_external: is_set(header::EXTERNAL),
            has_side_effects: is_set(header::SIDE_EFFECTS),
            postponed: postponed_ms.map(|ms: u32| Duration::from_millis(ms.into())),
            got,
        })
    }
}

fn decode_got(text: &str) -> Option<GotEvents> {
    let bytes = BASE64_STANDARD.decode(text).ok()?;
    GotEvents::decode(Bytes::from(bytes)).ok()
}

/// True if `headers` have the content type of a node's reply to the message `name`. Any other response with the status
/// 200, such as a proxy's login page, is no reply.
fn has_type_of_reply(name: &str, headers: &Headers) -> bool {
    let Some(content_type) = headers.get(header::CONTENT_TYPE) else { return false };
    let media = content_type.split(';').next().unwrap_or_default().trim();
    let expected = if name == description::NAME { "application/json" } else { OWN_FORMAT };
    media.eq_ignore_ascii_case(expected)
}

impl Problem {
    fn new(kind: &str, code: &str, status: u16, detail: String) -> Self {
        let title = code.replace(['.', '-', '_'], " ");
        let outcome = "not-executed".to_owned();
        let r#type = [kind, code].concat();
        let code = code.to_owned();
        Self { r#type, title, status, detail, code, outcome, ..Self::default() }
    }

    fn of(fault: &Fault) -> Self {
        let code = fault.code().as_str();
        let detail = fault.message().to_owned();
        let mut problem = Self::new(FAULT, code, fault.status(), detail);
        if fault.outcome() == Outcome::Unknown {
            "unknown".clone_into(&mut problem.outcome);
        }
        let to_invalid = |fault: &FieldFault| InvalidField {
            field: fault.field.clone(),
            detail: fault.what.clone(),
        };
        let errors = fault.fields().iter().map(to_invalid).collect();
        Self { retryable: fault.is_retryable(), errors, ..problem }
    }

    /// Reads the document at the caller. `None` if its `type` is not one of Catga's.
    fn into_said(self, wait: Option<Duration>) -> Option<Said> {
        if let Some(encoded) = self.encoded {
            let payload = BASE64_STANDARD.decode(encoded).ok()?.into();
            return Some(Said::Rejection(EncodedRejection {
                payload,
                code: Some(self.code.into()),
            }));
        }
        let code = match self.r#type.strip_prefix(FAULT)? {
            WITHDRAWN => return Some(Said::Withdrawn),
            NOT_REPEATED => return Some(Said::NotRepeated),
            // The HTTP server has codes of its own. Fall back on the HTTP status.
            code => FaultCode::parse(code).unwrap_or(match self.status {
                401 => FaultCode::Denied,
                // The body of the request has stalled, so another attempt may succeed.
                408 => FaultCode::InDoubt,
                429 | 503 => FaultCode::DependencyUnavailable,
                _ => FaultCode::Internal,
            }),
        };
        let outcome =
            if self.outcome == "not-executed" { Outcome::NotExecuted } else { Outcome::Unknown };
        let fields = self
            .errors
            .into_iter()
            .map(|error| FieldFault { field: error.field, what: error.detail });
        let detail = match self.status {
            401 => format!(
                "the callee does not accept the credential of this application: {}",
                self.detail
            ),
            _ => self.detail,
        };
        let mut fault =
            Fault::new(code, detail).with_outcome(outcome).with_fields(fields.collect());
        if let Some(wait) = wait {
            fault = fault.with_retry_after(wait);
        }
        Some(Said::Fault(fault))
    }
}
