use std::time::Duration;

use bytes::Bytes;
use catga_core::{Fault, FaultCode, FieldFault, MessageId, NodeName, Offset, Outcome};
use catga_journal::{AnswerVersion, Committed, Journal, Leadership, RecordedOutcome};
use prost::Message;

use super::wire;
use super::wire::{LeaderHead, ResponseBody, VERSION};
use crate::base::telemetry::PeerStages;
use crate::command::balance::Announcement;

/// The response of a node to a forwarded request.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ForwardResponse {
    Completed(EncodedAnswer),
    Failed {
        fault: Fault,
        /// The sender may retry at another leader.
        retry: bool,
    },
    /// The command is still running. The sender resends it outside a batch to wait for its answer.
    Running,
    NotLeader {
        term: u64,
        leader: Option<NodeName>,
    },
    Head(LeaderHead),
    /// The verdict on the effect of a balanced node.
    Ordered {
        committed: Committed,
        /// After a conflict: the node at which the command queues up, unless that is the sender.
        queue_at: Option<NodeName>,
    },
    Announced {
        /// None from a node that is not balanced, or is not running.
        announcement: Option<Box<Announcement>>,
        /// Some from the leader.
        head: Option<LeaderHead>,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct EncodedAnswer {
    pub(crate) outcome: RecordedOutcome,
    /// Where the answer is recorded; none if it is not.
    pub(crate) offset: Option<Offset>,
    /// None from a node without telemetry.
    pub(crate) stages: Option<Box<PeerStages>>,
    /// The build that has written the answer; zero if unknown.
    pub(crate) build: u64,
}

impl ForwardResponse {
    /// A fault that the sender returns to its caller.
    pub(crate) fn failed(fault: Fault) -> Self {
        Self::Failed { fault, retry: false }
    }

    /// A fault of this node, after which the sender retries at another leader.
    pub(crate) fn retry(fault: Fault) -> Self {
        Self::Failed { fault, retry: true }
    }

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
            Self::Ordered { committed, queue_at } => {
                ResponseBody::Ordered(wire::Ordered::new(&committed, queue_at.as_ref()))
            }
            Self::Announced { announcement, head } => {
                ResponseBody::Announced(wire::Announced { announcement, head })
            }
            Self::Running => ResponseBody::Running(wire::Running {}),
            Self::NotLeader { term, leader } => ResponseBody::NotLeader(wire::NotLeader {
                term,
                leader: leader.map(|leader| leader.as_str().to_owned()),
            }),
        };
        encode(body)
    }

    /// # Errors
    /// Why the response cannot be decoded; the outcome is unknown then.
    pub(crate) fn decode(bytes: Bytes) -> Result<Self, String> {
        Ok(match decode(bytes)? {
            ResponseBody::Completed(completed) => Self::Completed(EncodedAnswer {
                outcome: RecordedOutcome {
                    message_id: MessageId::from(completed.id.ok_or("it has no id")?),
                    refused: completed.refused,
                    payload: completed.payload,
                    code: completed.code.map(Into::into),
                    version: completed.version.map(Into::into),
                    tenant: None,
                },
                build: completed.build,
                offset: completed.offset.map(Offset),
                stages: PeerStages::read(&completed.stages, completed.stages_exported),
            }),
            ResponseBody::Failed(failed) => {
                Self::Failed { retry: failed.retry, fault: fault(failed) }
            }
            ResponseBody::NotLeader(other) => Self::NotLeader {
                term: other.term,
                leader: other.leader.map(|leader| NodeName::new(&*leader)),
            },
            ResponseBody::Running(wire::Running {}) => Self::Running,
            ResponseBody::Head(head) => Self::Head(head),
            ResponseBody::Ordered(ordered) => {
                let (committed, queue_at) = ordered.read()?;
                Self::Ordered { committed, queue_at }
            }
            ResponseBody::Announced(wire::Announced { announcement, head }) => {
                Self::Announced { announcement, head }
            }
            ResponseBody::Batch(_) => {
                return Err("it answers a batch, but one request was sent".into());
            }
        })
    }
}

/// Joins the responses to the requests of a batch, in their order.
pub(crate) fn batch_response(parts: Vec<Bytes>) -> Bytes {
    encode(ResponseBody::Batch(wire::Batch { parts }))
}

/// Splits the response to a batch of `count` requests.
///
/// # Errors
/// Why the response cannot be decoded; the outcomes are unknown then.
pub(super) fn responses_of(bytes: Bytes, count: usize) -> Result<Vec<Bytes>, String> {
    match decode(bytes.clone())? {
        ResponseBody::Batch(wire::Batch { parts }) if parts.len() == count => Ok(parts),
        ResponseBody::Batch(wire::Batch { parts }) => {
            Err(format!("it has {} responses to {count} requests", parts.len()))
        }
        // A response to the batch as a whole.
        _ => Ok(vec![bytes; count]),
    }
}

fn encode(body: ResponseBody) -> Bytes {
    wire::Response { version: VERSION, body: Some(body) }.encode_to_vec().into()
}

fn decode(bytes: Bytes) -> Result<ResponseBody, String> {
    let response = wire::Response::decode(bytes).map_err(|error| error.to_string())?;
    if response.version > VERSION {
        return Err(format!(
            "it has version {} of the protocol between nodes, and this node supports {VERSION}",
            response.version
        ));
    }
    response.body.ok_or_else(|| "its kind is unknown to this node".to_owned())
}

fn fault(failed: wire::Failed) -> Fault {
    let (code, message) = match FaultCode::parse(&failed.code) {
        Some(code) => (code, failed.message),
        // A code of a newer release.
        None => (FaultCode::Internal, format!("{}: {}", failed.code, failed.message)),
    };
    let outcome = if failed.unknown { Outcome::Unknown } else { Outcome::NotExecuted };
    let fields = failed.fields.into_iter().map(|it| FieldFault { field: it.field, what: it.what });
    let mut fault = Fault::new(code, message).with_outcome(outcome).with_fields(fields.collect());
    fault.add_ended_calls(failed.ended_calls);
    match failed.retry_after_ms {
        Some(ms) => fault.with_retry_after(Duration::from_millis(ms)),
        None => fault,
    }
}

impl From<AnswerVersion> for wire::AnswerVersion {
    fn from(AnswerVersion { handler, reply_since, caller }: AnswerVersion) -> Self {
        Self { handler, reply_since, caller }
    }
}

impl From<wire::AnswerVersion> for AnswerVersion {
    fn from(wire::AnswerVersion { handler, reply_since, caller }: wire::AnswerVersion) -> Self {
        Self { handler, reply_since, caller }
    }
}

impl From<FieldFault> for wire::Field {
    fn from(fault: FieldFault) -> Self {
        Self { field: fault.field, what: fault.what }
    }
}

/// The response to a request that failed in the journal, not in a handler.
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
