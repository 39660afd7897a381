//! Reads single messages of a stream through JetStream's API, which sends them as base64 in JSON.
//!
//! That is the only way to a message whose headers the client cannot parse: its delivery breaks the connection.

#[cfg(test)]
mod fuzz;

use std::time::Duration;

use async_nats::HeaderName;
use async_nats::datetime::{DateTime, parse_rfc3339};
use async_nats::jetstream::Context;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use catga_broker::{Binding, BrokerMessage, text_of};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::timeout;

/// The server does not answer a user who lacks the permission.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The code of the error "no message found".
const NO_MESSAGE: u64 = 10_037;

/// The messages of a stream. A request that fails finds nothing, since an inbox also works without the permission.
pub(super) struct StoredMessages {
    context: Context,
    operation: String,
}

pub(super) struct StoredMessage {
    pub(super) sequence: u64,
    /// When the server stored it, in nanoseconds.
    pub(super) time: u64,
    pub(super) message: BrokerMessage,
    pub(super) breaks_client: bool,
}

#[derive(Deserialize)]
struct Response {
    message: Option<EncodedMessage>,
    error: Option<Value>,
}

#[derive(Deserialize)]
struct EncodedMessage {
    subject: String,
    seq: u64,
    time: String,
    #[serde(default)]
    hdrs: String,
    #[serde(default)]
    data: String,
}

impl StoredMessages {
    pub(super) fn new(context: Context, stream: &str) -> Self {
        Self { context, operation: format!("STREAM.MSG.GET.{stream}") }
    }

    pub(super) async fn at(&self, sequence: u64) -> Option<StoredMessage> {
        self.get(&json!({"seq": sequence})).await
    }

    /// The first message from `sequence` on that `filter` matches. An empty filter matches all.
    pub(super) async fn first_from(&self, sequence: u64, filter: &str) -> Option<StoredMessage> {
        self.get(&search(sequence, filter)).await
    }

    /// Whether `filter` matches a message from `sequence` on; none if the server does not tell.
    pub(super) async fn has_from(&self, sequence: u64, filter: &str) -> Option<bool> {
        match self.request(&search(sequence, filter)).await?.error {
            Some(error) => (error["err_code"] == NO_MESSAGE).then_some(false),
            None => Some(true),
        }
    }

    async fn request(&self, request: &Value) -> Option<Response> {
        timeout(TIMEOUT, self.context.request(self.operation.clone(), request)).await.ok()?.ok()
    }

    async fn get(&self, request: &Value) -> Option<StoredMessage> {
        let EncodedMessage { subject, seq, time, hdrs, data } =
            self.request(request).await?.message?;
        let (headers, is_valid) = parse_headers(&STANDARD.decode(hdrs).ok()?);
        Some(StoredMessage {
            sequence: seq,
            time: nanos(parse_rfc3339(&time).ok()?),
            message: message_of(&subject, headers, STANDARD.decode(data).ok()?.into()),
            // The server replaces the invalid bytes of a subject in JSON.
            breaks_client: !is_valid || subject.contains(char::REPLACEMENT_CHARACTER),
        })
    }
}

fn search(sequence: u64, filter: &str) -> Value {
    json!({"seq": sequence.max(1), "next_by_subj": if filter.is_empty() { ">" } else { filter }})
}

/// Returns the headers, and whether the client can parse them. A line without a colon is a name without a value.
fn parse_headers(block: &[u8]) -> (Vec<(String, String)>, bool) {
    let mut is_valid =
        block.is_empty() || block.starts_with(b"NATS/1.0") && str::from_utf8(block).is_ok();
    let mut headers = Vec::<(String, Vec<u8>)>::new();
    for line in block.split(|byte| *byte == b'\n').skip(1).map(<[u8]>::trim_ascii_end) {
        match (line.first(), headers.last_mut()) {
            (None, _) => {}
            (Some(b' ' | b'\t'), Some((_, value))) => value.extend_from_slice(line),
            _ => {
                let mut parts = line.splitn(2, |byte| *byte == b':');
                let name = text_of(parts.next().unwrap_or_default());
                let value = parts.next();
                is_valid &= value.is_some() && name.parse::<HeaderName>().is_ok();
                headers.push((name, value.unwrap_or_default().trim_ascii().to_vec()));
            }
        }
    }
    (headers.into_iter().map(|(name, value)| (name, text_of(&value))).collect(), is_valid)
}

pub(super) fn nanos(time: DateTime) -> u64 {
    u64::try_from(time.unix_timestamp_nanos()).unwrap_or_default()
}

pub(super) fn received(message: &async_nats::Message) -> BrokerMessage {
    let headers = message.headers.iter().flat_map(|headers| headers.iter());
    let headers =
        headers.filter_map(|(name, values)| Some((name.to_string(), values.last()?.to_string())));
    message_of(&message.subject, headers, message.payload.clone())
}

fn message_of(
    subject: &str,
    headers: impl IntoIterator<Item = (String, String)>,
    body: Bytes,
) -> BrokerMessage {
    let mut message = Binding::NATS.message(headers);
    // An outbox has added the subject to `Nats-Msg-Id`.
    let id = message.id.as_deref().and_then(|id| id.strip_suffix(subject)?.strip_suffix('@'));
    if let Some(id) = id {
        message.id = Some(id.to_owned());
    }
    message.route = Some(subject.to_owned());
    message.body = body;
    message
}
