use bytes::Bytes;
use catga_core::{
    Answer, DomainError, Failure, Fault, Format, ReadBackError, RejectionKind, Request, encoded,
    read_back, read_back_encoded,
};
use catga_engine::RecordedAnswer;

use super::unhandled;
use crate::Finding;
use crate::base::context::NodeContext;
use crate::base::incidents;
use crate::command::admission::{PayloadHashes, PayloadShape};
use crate::command::faults::unencodable;
use crate::command::payload_order::{has_empty_some, list_order, tuple_order};

/// Encodes the command and hashes it.
///
/// With peers, the message is replaced by the decoded one, so that the handler sees the same value on
/// every node, and a command that peers cannot decode is rejected at once.
pub(crate) fn payload<M: Request>(
    message: &mut Option<M>,
    has_peers: bool,
) -> Result<(Bytes, PayloadHashes), Fault> {
    let payload = encoded::<M::Format, _>(unhandled(message));
    let payload = payload.map_err(|error| unencodable(M::NAME, error))?;
    let hashes = PayloadHashes::of::<M::Format>(&payload);
    if !has_peers {
        return Ok((payload, hashes));
    }
    let read = read_back_encoded::<M::Format, _>(unhandled(message), &payload);
    let read = read.map_err(|error| error.fault(format_args!("command `{}`", M::NAME)))?;
    *message = Some(read.value);
    Ok((read.bytes, hashes))
}

/// True if `payload` has lost a `Some(None)` of `message`, so that it would run as another command after a conflict.
pub(super) fn is_lossy<M: Request>(message: &M, payload: &Bytes) -> bool {
    has_empty_some(message) && read_back_encoded::<M::Format, _>(message, payload).is_err()
}

/// Reports a retry whose payload stands for another value too. A node with peers has rejected it.
#[cold]
pub(super) fn check_retry<M: Request>(node: &NodeContext, message: Option<&M>, payload: &Bytes) {
    if let Some(message) = message.filter(|_| node.peers.is_none())
        && let Err(error @ ReadBackError::Changed { .. }) =
            read_back_encoded::<M::Format, _>(message, payload)
    {
        let message =
            format!("`{}` may have got the answer of another command, since it {error}", M::NAME);
        incidents::warn(node, Finding::new("retry-in-doubt", message).with("command", M::NAME));
    }
}

#[cold]
pub(super) fn shape_of<M: Request>(payload: &[u8]) -> PayloadShape {
    let message = M::Format::decode_stored::<M>(payload).ok();
    PayloadShape {
        has_unordered_data: message.as_ref().is_none_or(catga_core::has_unordered_data),
        orders: message.as_ref().map_or([0; 2], |it| [list_order(it), tuple_order(it)]),
    }
}

/// The answer as it is recorded; none for a fault or a transient rejection.
///
/// A `Forbidden` rejection depends on the grants of the caller, which may change. So it is recorded only for a send or
/// a step (`is_joined`). These have no grants, and would retry an unrecorded answer.
///
/// # Errors
/// When the recorded answer could not be decoded for a retry.
pub(super) fn recorded<M: Request>(
    answer: &Answer<M::Reply, M::Error>,
    is_joined: bool,
) -> Result<Option<RecordedAnswer>, Fault> {
    let recorded = match answer {
        Ok(reply) => read_back::<M::Format, _>(reply).map(|read| RecordedAnswer::Reply(read.bytes)),
        Err(Failure::Domain(error)) if error.kind() == RejectionKind::Forbidden && !is_joined => {
            return Ok(None);
        }
        Err(Failure::Domain(error)) if !error.is_transient() => {
            read_back::<M::Format, _>(error).map(|read| RecordedAnswer::Rejection(read.bytes))
        }
        Err(_) => return Ok(None),
    };
    recorded.map(Some).map_err(|error| unreadable_answer::<M>(&error))
}

#[cold]
pub(super) fn unreadable_answer<M: Request>(error: &ReadBackError) -> Fault {
    error.fault(format_args!("the answer of `{}`", M::NAME))
}
