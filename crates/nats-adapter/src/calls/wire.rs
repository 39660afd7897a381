//! The subjects and headers of calls. They are a format: other releases and other languages depend on them.

use std::time::Duration;

use async_nats::{Client, HeaderMap, HeaderName, Message};
use catga_calls::{CallResponse, Headers, Roster, header};
use catga_vocabulary::{Fault, FaultCode, Outcome};

use crate::names::PINGS;

const CALLS: &str = "catga-call.";
const REPLIES: &str = "catga-reply.";

/// Marks the response by which a node refuses a call at its own address. It has run nothing.
pub(super) const NO_PERMIT: &str = "Catga-No-Permit";

/// Precedes the address in the answer to a ping, if the node takes no further calls.
pub(super) const LEAVING: &str = "leaving ";

pub(crate) fn subject(callee: &str, caller: &str, name: &str) -> String {
    format!("{CALLS}{callee}.{caller}.{name}")
}

/// A reply subject names its callee, so that permissions can keep all others from answering.
pub(crate) fn inbox_prefix(caller: &str, callee: &str) -> String {
    format!("{REPLIES}{caller}.{callee}")
}

/// The subject of claims. It is among the replies, since each callee may use those, and no other application.
pub(super) fn claims(application: &str) -> String {
    format!("{}.claims", inbox_prefix(application, application))
}

/// Pings and the calls for one node are among the replies too, since the queue group gets all subjects of calls. They
/// have as many tokens as a reply, so that each permission for replies covers them.
pub(super) fn pings(callee: &str, caller: &str) -> String {
    format!("{REPLIES}{callee}.{caller}{PINGS}")
}

/// The application that may publish on this subject among the replies.
pub(super) fn sender_of(subject: &str) -> Option<&str> {
    subject.split('.').nth(2)
}

pub(crate) fn address(node: u64, secret: u64) -> String {
    format!("{node:x}.{secret:x}")
}

/// Reads the answer to a ping.
pub(crate) fn read_address(answer: &[u8]) -> Option<String> {
    let (node, secret) = str::from_utf8(answer).ok()?.split_once('.')?;
    Some(address(u64::from_str_radix(node, 16).ok()?, u64::from_str_radix(secret, 16).ok()?))
}

pub(super) fn node_calls(callee: &str, node: u64) -> String {
    format!("{REPLIES}{callee}.*.{node:x}.*")
}

pub(crate) fn node_subject(callee: &str, caller: &str, address: &str, name: &str) -> String {
    format!("{REPLIES}{callee}.{caller}.{address}/{}", name.replace('.', "/"))
}

/// The caller, the address and the name of the message.
pub(crate) fn read_node_subject(subject: &str) -> Option<(&str, &str, String)> {
    let (address, name) = subject.splitn(4, '.').nth(3)?.split_once('/')?;
    Some((sender_of(subject)?, address, name.replace('/', ".")))
}

/// How long the proof counts that a caller may publish on `subject`; none if it needs no proof. Idle imports send these
/// two queries, and should cost little.
pub(super) fn permit_time(subject: &str) -> Option<Duration> {
    match subject.splitn(4, '.').nth(3) {
        Some(Roster::CONTRACT) => None,
        Some(Roster::LONG_POLL) => Some(Duration::from_mins(10)),
        _ => Some(Duration::from_mins(1)),
    }
}

/// The caller and the name of the message, if `subject` is that of a call to `callee`.
pub(crate) fn read_subject<'a>(subject: &'a str, callee: &str) -> Option<(&'a str, &'a str)> {
    subject.strip_prefix(CALLS)?.strip_prefix(callee)?.strip_prefix('.')?.split_once('.')
}

/// The server does not check a reply subject. Any other one would let the caller publish with the callee's permissions.
pub(crate) fn is_inbox_of(reply: &str, caller: &str) -> bool {
    let owner = reply.strip_prefix(REPLIES).and_then(|rest| rest.split_once('.'));
    owner.is_some_and(|(owner, rest)| owner == caller && !rest.split('.').any(str::is_empty))
}

/// True if the `error` of a server is about a reply subject.
pub(super) fn names_inbox(error: &str) -> bool {
    error.split('"').nth(1).is_some_and(is_reply)
}

pub(super) fn is_reply(subject: &str) -> bool {
    subject.starts_with(REPLIES)
}

pub(super) fn write_headers(headers: &Headers) -> Result<HeaderMap, String> {
    let mut written = HeaderMap::new();
    for (name, value) in headers.iter() {
        let invalid = |_| format!("{name:?} cannot name a header");
        written.insert(name.parse::<HeaderName>().map_err(invalid)?, value);
    }
    Ok(written)
}

pub(super) fn read_headers(headers: Option<&HeaderMap>) -> Headers {
    let all = headers.into_iter().flat_map(HeaderMap::iter);
    Headers::received(
        all.filter_map(|(name, values)| Some((name.as_ref(), values.first()?.as_str()))),
    )
}

pub(super) fn read_response(message: Message) -> Result<CallResponse, String> {
    let headers = read_headers(message.headers.as_ref());
    match headers.get(header::STATUS).and_then(|status| status.parse().ok()) {
        Some(status) => Ok(CallResponse { status, headers, body: message.payload }),
        None => Err(format!("a response without {} is not that of an export", header::STATUS)),
    }
}

/// The size of a message as the server counts it, with its headers.
pub(super) fn size(headers: &HeaderMap, body: &[u8]) -> usize {
    let mut bytes = body.len() + if headers.is_empty() { 0 } else { "NATS/1.0\r\n\r\n".len() };
    for (name, values) in headers.iter() {
        bytes +=
            values.iter().map(|value| header_size(name.as_ref(), value.as_str())).sum::<usize>();
    }
    bytes
}

pub(super) fn header_size(name: &str, value: &str) -> usize {
    name.len() + ": \r\n".len() + value.len()
}

/// Checks the size of a message against the `max_payload` of the server.
pub(super) fn check_size(what: &str, bytes: usize, client: &Client) -> Result<(), String> {
    match client.max_payload() {
        max if bytes > max => Err(format!(
            "the {what} has {bytes} bytes with its headers, and the max_payload of NATS is {max}"
        )),
        _ => Ok(()),
    }
}

/// The response to a call whose `CallHandler` has stopped without one.
pub(super) fn stopped() -> CallResponse {
    in_doubt(FaultCode::InDoubt, "the node has stopped".to_owned())
}

pub(super) fn no_permit() -> CallResponse {
    CallResponse { status: 421, headers: [(NO_PERMIT, 1)].into_iter().collect(), body: "".into() }
}

pub(super) fn in_doubt(code: FaultCode, why: String) -> CallResponse {
    problem(&Fault::new(code, why).with_outcome(Outcome::Unknown))
}

/// The problem document of a fault, as a node writes it.
pub(super) fn problem(fault: &Fault) -> CallResponse {
    let code = fault.code().as_str();
    let status = fault.status();
    let document = serde_json::json!({
        "type": format!("urn:catga:fault:{code}"),
        "title": code.replace('-', " "),
        "status": status,
        "detail": fault.message(),
        "code": code,
        "outcome": if fault.outcome() == Outcome::Unknown { "unknown" } else { "not-executed" },
        "retryable": fault.is_retryable(),
    });
    let headers = [(header::CONTENT_TYPE, "application/problem+json")].into_iter().collect();
    CallResponse { status, headers, body: document.to_string().into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_subject_below_the_callers_prefix_is_its_inbox() {
        assert!(is_inbox_of("catga-reply.orders.a.1", "orders"));
        for other in [
            "catga-reply.orders",
            "catga-reply.orders.",
            "catga-reply.orders..a",
            "catga-reply.orders-2.a",
            "catga-reply.*.a",
            "catga.orders.a",
            "_INBOX.a",
        ] {
            assert!(!is_inbox_of(other, "orders"), "{other}");
        }
    }
}
