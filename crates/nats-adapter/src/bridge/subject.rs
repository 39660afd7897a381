use std::time::Duration;

use async_nats::client::RequestErrorKind;
use async_nats::{HeaderMap, HeaderName, HeaderValue, Request};
use catga_broker::{Binding, BrokerMessage, Destination, PublishError, Publisher, Unavailable};
use catga_host::BoxFuture;
use futures_util::future::join_all;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use super::JetStream;
use crate::NatsConnection;

/// The bytes that are percent-encoded in a token of a subject.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// Half the default `max_control_line`, above which a server closes the connection.
const SUBJECT_BYTES_MAX: usize = 2048;

const ACK_TIMEOUT: Duration = Duration::from_secs(5);

/// JetStream's error codes for a message, and for headers, that exceed the limits of the stream.
const TOO_LARGE: [u64; 2] = [10_054, 10_097];

/// The subjects to which an outbox publishes, from [`JetStream::subject`].
#[derive(Clone, Debug)]
pub struct JetStreamSubject {
    servers: JetStream,
    prefix: String,
}

struct SubjectPublisher {
    connection: NatsConnection,
    prefix: String,
}

#[derive(Deserialize)]
struct Ack {
    #[serde(default)]
    seq: u64,
    error: Option<ApiError>,
}

#[derive(Deserialize)]
struct ApiError {
    #[serde(default)]
    err_code: u64,
    #[serde(default)]
    description: String,
}

impl JetStreamSubject {
    /// Also accepts the prefix as a wildcard subject, such as `orders.>`.
    pub(super) fn new(servers: JetStream, prefix: &str) -> Self {
        let prefix = prefix.trim().trim_end_matches('>').trim_end_matches('.').to_owned();
        Self { servers, prefix }
    }
}

impl Destination for JetStreamSubject {
    fn check(&self) -> Result<(), String> {
        self.servers.check(&[])?;
        let is_reserved = |c: char| c.is_whitespace() || c.is_control() || c == '*' || c == '>';
        if self.prefix.split('.').any(|token| token.is_empty() || token.contains(is_reserved)) {
            let prefix = &self.prefix;
            return Err(format!(
                "{prefix:?} is not a valid prefix: use a subject without wildcards, such as `shop.events`"
            ));
        }
        Ok(())
    }

    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn Publisher>, Unavailable>> {
        Box::pin(async {
            let (connection, _) = self.servers.connect().await?;
            Ok(Box::new(SubjectPublisher { connection, prefix: self.prefix.clone() }) as _)
        })
    }
}

impl Publisher for SubjectPublisher {
    fn publish<'a>(
        &'a mut self,
        messages: &'a [BrokerMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>> {
        Box::pin(join_all(messages.iter().map(|message| self.publish_one(message))))
    }
}

impl SubjectPublisher {
    async fn publish_one(&self, message: &BrokerMessage) -> Result<(), PublishError> {
        let subject = subject(&self.prefix, message)?;
        let prefix = &self.prefix;
        let request =
            Request::new().headers(headers(message, &subject)?).payload(message.body.clone());
        let request = request.timeout(Some(ACK_TIMEOUT));
        let answer = self.connection.client().send_request(subject, request).await;
        let answer = answer.map_err(|error| match error.kind() {
            RequestErrorKind::MaxPayloadExceeded => PublishError::Rejected(error.to_string()),
            // Also while the stream elects a leader.
            RequestErrorKind::NoResponders => Unavailable::new(format!(
                "no stream answers: create one with the subjects `{prefix}.>` if there is none"
            ))
            .into(),
            _ => Unavailable::new(error).into(),
        })?;
        match serde_json::from_slice(&answer.payload) {
            Ok(Ack { error: None, seq: 1.. }) => Ok(()),
            Ok(Ack { error: Some(ApiError { err_code, description }), .. }) => {
                Err(if TOO_LARGE.contains(&err_code) { PublishError::Rejected(description) } else { Unavailable::new(format!("{description} (error {err_code})")).into() })
            }
            _ => Err(Unavailable::new("the response is not a JetStream acknowledgement: check that no other subscriber replies on this subject").into()),
        }
    }
}

/// The tokens of the route, and the key as one token. An empty token is `%`.
fn subject(prefix: &str, message: &BrokerMessage) -> Result<String, PublishError> {
    let route = message.route.iter().flat_map(|route| route.split('.'));
    let mut subject = prefix.to_owned();
    for token in route.chain(message.key.as_deref()) {
        subject.push('.');
        match token {
            "" => subject.push('%'),
            token => subject.extend(utf8_percent_encode(token, ESCAPED)),
        }
    }
    match subject.len() {
        ..=SUBJECT_BYTES_MAX => Ok(subject),
        bytes => Err(PublishError::Rejected(format!(
            "its subject has {bytes} bytes, and the limit is {SUBJECT_BYTES_MAX}"
        ))),
    }
}

fn headers(message: &BrokerMessage, subject: &str) -> Result<HeaderMap, PublishError> {
    let mut headers = HeaderMap::new();
    for (name, mut value) in Binding::NATS.headers(message) {
        // A stream drops repeated ids across all its subjects, and two outboxes may publish the same event to it.
        if name == "Nats-Msg-Id" {
            value = format!("{value}@{subject}");
        }
        match (name.parse::<HeaderName>(), value.parse::<HeaderValue>()) {
            (Ok(name), Ok(value)) => headers.insert(name, value),
            _ => {
                let why = format!("the header {name:?} has a character that NATS does not allow");
                return Err(PublishError::Rejected(why));
            }
        }
    }
    Ok(headers)
}

catga_host::format_as!(
    Display for JetStreamSubject, |subject| "subject {} at {}", subject.prefix, subject.servers.0
);
