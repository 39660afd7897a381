//! The responses to forwarded commands and effects, and to the requests of balanced nodes: their kinds, and their
//! encoding and decoding.

use std::time::Duration;

use bytes::Bytes;
use catga_journal::{Journal, Leadership, RecordedOutcome};
use catga_vocabulary::{Fault, FaultCode, MessageId, NodeName, Offset, Outcome};
use prost::Message;

use super::OrderVerdict;
use super::wire::{self, LeaderHead, ResponseBody, VERSION};
use crate::base::telemetry::PeerStages;
use crate::command::balance::Announcement;

/// The response of a node to a forwarded request.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ForwardResponse {
    /// The handler has answered the command, with a reply or a rejection; or a forwarded effect is recorded.
    Completed(EncodedAnswer),
    Failed {
        fault: Fault,
        /// True if the fault concerns only the responding node, so that the sender may retry at the next leader.
        retry: bool,
    },
    /// The command was still running when its batch was answered. The sender resends the command outside a batch, to
    /// wait for the answer.
    Running,
    /// The responding node does not lead, and has executed nothing.
    NotLeader {
        /// The current term of the responding node.
        term: u64,
        /// The leader of `term`, if the responding node knows one.
        leader: Option<NodeName>,
    },
    /// The leader's term, applied offset and journal time. A balanced follower, which runs handlers itself, asks for
    /// these before it runs a handler.
    Head(LeaderHead),
    /// The verdict on the effect of a balanced follower.
    Ordered(OrderVerdict),
    /// The response to a peer's announcement (the list of what it can run): the responding node's own announcement.
    Announced {
        /// `None` if the responding node is not balanced, or is not running.
        announcement: Option<Box<Announcement>>,
        /// `Some` if the responding node leads.
        head: Option<LeaderHead>,
    },
}

/// The answer of a handler on another node. The reply or rejection in it is not decoded yet.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct EncodedAnswer {
    pub(crate) outcome: RecordedOutcome,
    /// The offset at which the journal has recorded the answer; `None` for an answer that is not recorded.
    pub(crate) offset: Option<Offset>,
    /// How long each stage of the command took on the other node; `None` if that node has no telemetry.
    pub(crate) stages: Option<Box<PeerStages>>,
    /// Identifies the build that has written the answer; zero if unknown.
    pub(crate) build: u64,
}

impl ForwardResponse {
    /// A final fault, which the sender returns to its caller.
    pub(crate) fn failed(fault: Fault) -> Self {
        Self::Failed { fault, retry: false }
    }

    /// A fault of this node, after which the sender retries at the next leader.
    pub(crate) fn retry(fault: Fault) -> Self {
        Self::Failed { fault, retry: true }
    }

    /// Tells the sender that this node does not lead, and which node does.
    pub(crate) fn not_leader(leadership: Leadership) -> Self {
        Self::NotLeader { term: leadership.term, leader: leadership.leader }
    }

    pub(crate) fn encode(self) -> Bytes {
        let body = match self {
            Self::Completed(EncodedAnswer { outcome, offset, stages, build }) => {
                ResponseBody::Completed(wire::Completed {
                    build,
                    refused: outcome.refused,
                    payload: outcome.payload,
                    code: outcome.code.as_deref().map(str::to_owned),
                    version: outcome.version.map(Into::into),
                    id: Some(outcome.message_id.into()),
                    offset: offset.map(|offset| offset.0),
                    stages_exported: stages.as_ref().is_some_and(|stages| stages.is_exported),
                    stages: stages.map(|stages| stages.micros()).unwrap_or_default(),
                })
            }
            Self::Failed { fault, retry } => ResponseBody::Failed(wire::Failed {
                code: fault.code().as_str().to_owned(),
                unknown: fault.outcome() == Outcome::Unknown,
                message: fault.message().to_owned(),
                fields: fault.fields().iter().cloned().map(Into::into).collect(),
                retry,
                ended_calls: fault.ended_calls(),
                retry_after_ms: fault.retry_after().map(|time| time.as_millis() as u64),
            }),
            Self::Head(head) => ResponseBody::Head(head),
            Self::Ordered(verdict) => ResponseBody::Ordered(verdict.to_wire()),
            Self::Announced { announcement, head } => {
                ResponseBody::Announced(wire::Announced { announcement, head })
            }
            Self::Running => ResponseBody::Running(wire::Running {}),
            Self::NotLeader { term, leader } => ResponseBody::NotLeader(wire::NotLeader {
                term,
                leader: leader.map(|leader| leader.as_str().to_owned()),
            }),
        };
        encode_body(body)
    }

    /// Decodes the response to a single request.
    ///
    /// # Errors
    /// Why the response cannot be decoded. The outcome of the request is then unknown.
    pub(crate) fn decode(bytes: Bytes) -> Result<Self, String> {
        Ok(match decode_body(bytes)? {
            ResponseBody::Completed(completed) => Self::Completed(EncodedAnswer {
                outcome: RecordedOutcome {
                    message_id: MessageId::from(completed.id.ok_or("it has no id")?),
                    refused: completed.refused,
                    payload: completed.payload,
                    code: completed.code.map(Into::into),
                    version: completed.version.map(Into::into),
                    principal: None,
                    tenant: None,
                },
                build: completed.build,
                offset: completed.offset.map(Offset),
                stages: PeerStages::read(&completed.stages, completed.stages_exported),
            }),
            ResponseBody::Failed(failed) => {
                Self::Failed { retry: failed.retry, fault: read_fault(failed) }
            }
            ResponseBody::NotLeader(wire::NotLeader { term, leader }) => {
                Self::NotLeader { term, leader: leader.map(|leader| NodeName::new(&*leader)) }
            }
            ResponseBody::Running(wire::Running {}) => Self::Running,
            ResponseBody::Head(head) => Self::Head(head),
            ResponseBody::Ordered(ordered) => Self::Ordered(OrderVerdict::read(ordered)?),
            ResponseBody::Announced(wire::Announced { announcement, head }) => {
                Self::Announced { announcement, head }
            }
            ResponseBody::Batch(_) => {
                return Err("it answers a batch, but one request was sent".into());
            }
        })
    }
}

/// Joins the encoded responses to the requests of a batch. `parts` has the order of the requests.
pub(crate) fn batch_response(parts: Vec<Bytes>) -> Bytes {
    encode_body(ResponseBody::Batch(wire::Batch { parts }))
}

/// Splits the response to a batch of `count` requests into one response for each request.
///
/// # Errors
/// Why the response cannot be decoded. The outcomes of all requests are then unknown.
pub(super) fn responses_of(bytes: Bytes, count: usize) -> Result<Vec<Bytes>, String> {
    match decode_body(bytes.clone())? {
        ResponseBody::Batch(wire::Batch { parts }) if parts.len() == count => Ok(parts),
        ResponseBody::Batch(wire::Batch { parts }) => {
            Err(format!("it has {} responses to {count} requests", parts.len()))
        }
        // The peer has refused the batch as a whole, as a stopped node does. Each request gets that response.
        _ => Ok(vec![bytes; count]),
    }
}

fn encode_body(body: ResponseBody) -> Bytes {
    wire::Response { version: VERSION, body: Some(body) }.encode_to_vec().into()
}

fn decode_body(bytes: Bytes) -> Result<ResponseBody, String> {
    let response = wire::Response::decode(bytes).map_err(|error| error.to_string())?;
    if response.version != VERSION {
        return Err(format!(
            "it has version {} of the protocol between nodes, and this node supports {VERSION}; \
             stop all nodes, and start them with one build",
            response.version
        ));
    }
    response.body.ok_or_else(|| "its kind is unknown to this node".to_owned())
}

/// Rebuilds the fault that a peer has sent.
fn read_fault(failed: wire::Failed) -> Fault {
    let (code, message) = match FaultCode::parse(&failed.code) {
        Some(code) => (code, failed.message),
        // An unknown code is kept in the message.
        None => (FaultCode::Internal, format!("{}: {}", failed.code, failed.message)),
    };
    let outcome = if failed.unknown { Outcome::Unknown } else { Outcome::NotExecuted };
    let fields = failed.fields.into_iter().map(Into::into);

    let mut fault = Fault::new(code, message).with_outcome(outcome).with_fields(fields.collect());
    fault.add_ended_calls(failed.ended_calls);
    match failed.retry_after_ms {
        Some(ms) => fault.with_retry_after(Duration::from_millis(ms)),
        None => fault,
    }
}

/// The response to a request that failed in the journal, not in a handler.
///
/// If `fault` concerns only this node, the response lets the sender retry at the next leader.
pub(crate) fn journal_fault_response(journal: &dyn Journal, fault: Fault) -> ForwardResponse {
    if let Some(failure) = journal.failure() {
        // A stopped journal cannot tell whether an effect was recorded.
        let message = format!("the journal of the leader has stopped: {}", failure.message());
        return ForwardResponse::retry(Fault::new(FaultCode::InDoubt, message));
    }
    match fault.code() {
        FaultCode::NotLeader => ForwardResponse::not_leader(journal.leadership()),
        FaultCode::InDoubt | FaultCode::ShuttingDown => ForwardResponse::retry(fault),
        _ => ForwardResponse::failed(fault),
    }
}
