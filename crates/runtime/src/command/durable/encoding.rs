use bytes::Bytes;
use catga_core::{Fault, Format, ReadBackError, Request, encoded, read_back_encoded};

use super::typed_call::TypedCall;
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::command::admission::{PayloadHashes, PayloadShape};
use crate::command::faults::unencodable;
use crate::command::payload_order::{list_order, tuple_order};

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

/// Reports a retry whose payload stands for another value too. A node with peers has rejected it.
#[cold]
pub(super) fn check_retry(node: &NodeContext, name: &str, typed: &dyn TypedCall, payload: &Bytes) {
    if node.peers.is_none()
        && let Err(error @ ReadBackError::Changed { .. }) = typed.read_back(payload)
    {
        let message =
            format!("`{name}` may have got the answer of another command, since it {error}");
        node.findings.warn(FindingCode::RetryInDoubt.finding(message).with("command", name));
    }
}

#[cold]
pub(super) fn shape_of<M: Request>(payload: &[u8]) -> PayloadShape {
    match &M::Format::decode_stored::<M>(payload) {
        Ok(message) => PayloadShape {
            has_unordered_data: catga_core::has_unordered_data(message),
            orders: [list_order(message), tuple_order(message)],
        },
        Err(_) => PayloadShape { has_unordered_data: true, orders: [0; 2] },
    }
}

pub(super) fn unhandled<M>(message: &Option<M>) -> &M {
    message.as_ref().expect("a call has its message until the handler takes it")
}
