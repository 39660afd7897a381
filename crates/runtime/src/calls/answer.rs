//! Writes the answer of a call as a response, and reads it back. An error is a problem document, as on routes.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use catga_calls::{CallResponse, Headers, header};
use catga_core::saga::StepResult;
use catga_core::{EncodedRejection, Fault, FaultCode, FieldFault, Outcome, Position};
use prost::Message;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::request::OWN_FORMAT;
use super::{decryption, description};
use crate::command::sends::GotEvents;

const REJECTION: &str = "urn:catga:refusal:";
const FAULT: &str = "urn:catga:fault:";
const WITHDRAWN: &str = "withdrawn";
const NOT_REPEATED: &str = "not-repeated";

/// What a callee says about a call. Payloads have the format of the message, unless the caller wants JSON.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Said {
    Reply(Bytes),
    Rejection(EncodedRejection),
    Fault(Fault),
    /// The job has not run, and never will.
    Withdrawn,
    /// The call is a repetition, and its handler would run twice, since it takes no `Tx`.
    NotRepeated,
}

/// The answer of a callee.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CallAnswer {
    pub(crate) said: Said,
    /// The effect that has recorded it under its key; none if a repetition may get another answer.
    pub(crate) recorded_at: Option<Position>,
    /// True if its handler takes no `Tx`, and may have had an effect although it has no reply.
    pub(crate) is_external: bool,
    /// True if it is no reply, although a side effect has preceded it.
    pub(crate) has_side_effects: bool,
    /// The events that its saga has got.
    pub(crate) got: GotEvents,
    /// Set if its handler has failed. Zero if that counts as an attempt.
    pub(crate) postponed: Option<Duration>,
}

/// What only the type of a rejection tells.
pub(crate) struct Rejected {
    pub(crate) code: &'static str,
    pub(crate) text: String,
    pub(crate) status: u16,
    pub(crate) is_transient: bool,
    /// For a caller that wants JSON.
    pub(crate) value: Option<Value>,
}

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
            is_external: false,
            has_side_effects: false,
            got: GotEvents::default(),
            postponed: None,
        }
    }

    pub(crate) fn fault(&self) -> Option<&Fault> {
        if let Said::Fault(fault) = &self.said { Some(fault) } else { None }
    }

    /// The response. `rejected` describes a rejection, and is none for any other answer.
    pub(crate) fn into_response(self, is_json: bool, rejected: Option<Rejected>) -> CallResponse {
        let mut headers = Headers::default();
        if let Some(position) = self.recorded_at {
            headers.set(header::RECORDED, true);
            headers.set(header::POSITION, position);
        }
        if self.is_external {
            headers.set(header::EXTERNAL, true);
        }
        self.postponed.iter().for_each(|it| headers.set(header::POSTPONED, it.as_millis()));
        if !self.got.is_empty() {
            headers.set(header::GOT, BASE64_STANDARD.encode(self.got.encode_to_vec()));
        }
        let mut problem = match (self.said, rejected) {
            (Said::Reply(body), _) => {
                // A proxy would otherwise guess one.
                let media = if is_json { "application/json" } else { OWN_FORMAT };
                headers.set(header::CONTENT_TYPE, media);
                return CallResponse { status: 200, headers, body };
            }
            (Said::Rejection(encoded), Some(it)) => Problem {
                retryable: it.is_transient,
                encoded: (!is_json).then(|| BASE64_STANDARD.encode(encoded.payload)),
                value: it.value,
                ..Problem::new(REJECTION, it.code, it.status, it.text)
            },
            (Said::Rejection(_), None) => {
                let fault = Fault::new(FaultCode::Unreadable, "cannot decode the rejection");
                Problem::of(&fault.with_outcome(Outcome::Unknown))
            }
            (Said::Fault(fault), _) => {
                fault
                    .retry_after()
                    .iter()
                    .for_each(|it| headers.set("Retry-After", it.as_secs() + 1));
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
        // A node reads the header, so that a fault such as `denied` keeps its status there.
        if self.has_side_effects && is_json {
            (problem.outcome, problem.retryable) =
                ("unknown".to_owned(), problem.retryable && !self.is_external);
        }
        if (self.is_external || self.has_side_effects) && problem.status == 503 {
            // A proxy takes 503 for a request that has not run, and would run the handler again.
            problem.status = 504;
        }
        headers.set(header::CONTENT_TYPE, "application/problem+json");
        let body = serde_json::to_vec(&problem).expect("a problem can be written as JSON");
        CallResponse { status: problem.status, headers, body: body.into() }
    }

    /// Reads the response to the message `name`.
    ///
    /// # Errors
    /// If the response is not that of a node, such as the error page of a proxy.
    pub(crate) fn read(name: &str, response: CallResponse) -> Result<Self, String> {
        let CallResponse { status, headers, body } = response;
        let is_set = |name| headers.get(name) == Some("true");
        let position = headers.get(header::POSITION).and_then(|it| it.parse().ok());
        let is_page = match headers.get(header::CONTENT_TYPE) {
            // An empty body would say that a person is erased.
            media if name == decryption::NAME && body.is_empty() => {
                media != Some(OWN_FORMAT) && headers.get(header::STATUS).is_none()
            }
            Some(media) => !is_of_reply(name, media),
            None => false,
        };
        let said = match status {
            200 if !is_page => Said::Reply(body),
            _ => {
                let wait = headers.get("Retry-After").and_then(|it| it.parse().ok());
                let problem = serde_json::from_slice::<Problem>(&body).ok();
                let said = problem.and_then(|it| it.into_said(wait.map(Duration::from_secs)));
                said.ok_or_else(|| {
                    format!("a response with the status {status} is not that of an export")
                })?
            }
        };
        let got = headers
            .get(header::GOT)
            .map(|it| GotEvents::decode(Bytes::from(BASE64_STANDARD.decode(it).ok()?)).ok());
        let postponed = headers.get(header::POSTPONED).and_then(|it| it.parse().ok());
        let recorded_at = position.filter(|_| is_set(header::RECORDED));
        Ok(Self {
            said,
            recorded_at,
            is_external: is_set(header::EXTERNAL),
            has_side_effects: is_set(header::SIDE_EFFECTS),
            postponed: postponed.map(|ms: u32| Duration::from_millis(ms.into())),
            got: got.map_or_else(GotEvents::default, |it| it.unwrap_or_else(GotEvents::unknown)),
        })
    }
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
        let field =
            |it: &FieldFault| InvalidField { field: it.field.clone(), detail: it.what.clone() };
        let errors = fault.fields().iter().map(field).collect();
        Self { retryable: fault.is_retryable(), errors, ..problem }
    }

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
            // The codes of an HTTP server, or of a newer release.
            code => FaultCode::parse(code).unwrap_or(match self.status {
                401 => FaultCode::Denied,
                // The body has stalled, so another attempt may succeed.
                408 => FaultCode::InDoubt,
                429 | 503 => FaultCode::DependencyUnavailable,
                _ => FaultCode::Internal,
            }),
        };
        let is_sure = self.outcome == "not-executed";
        let fields =
            self.errors.into_iter().map(|it| FieldFault { field: it.field, what: it.detail });
        let detail = match self.status {
            401 => format!(
                "the callee does not accept the credential of this application: {}",
                self.detail
            ),
            _ => self.detail,
        };
        let fault = Fault::new(code, detail)
            .with_outcome(if is_sure { Outcome::NotExecuted } else { Outcome::Unknown })
            .with_fields(fields.collect());
        Some(Said::Fault(wait.into_iter().fold(fault, Fault::with_retry_after)))
    }
}

/// True if a node answers the message `name` with this content type. Earlier builds sent none, which a proxy may label
/// as bytes.
fn is_of_reply(name: &str, media: &str) -> bool {
    let own = if name == description::NAME { "application/json" } else { OWN_FORMAT };
    let media = media.split(';').next().unwrap_or_default().trim();
    [own, "application/octet-stream"].iter().any(|it| media.eq_ignore_ascii_case(it))
}
