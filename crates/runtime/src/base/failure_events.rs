//! The events by which a program reacts to a last failure: [`DeliveryFailed`] and [`SendFailed`].
//!
//! Each is recorded in the effect that gives the work up, so a subscriber with a `Tx` reacts exactly once. The events
//! only name the work. They have no payload and no error text, which could keep personal data in the history.
//!
//! An event is recorded only if it is [wanted](crate::subscribers::is_failure_wanted), and only if no such event has
//! [led to](crate::command::jobs::Cause::follows_failure) the failed work. Otherwise a subscriber that repeats a
//! rejected job would run for ever.

use std::str::FromStr;

use catga_vocabulary::{
    DecodeError, EncodeError, Event, Fault, Format, Message, NewEvent, Position, StreamEvent,
    StreamKey, StreamName, owned_name,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::dead_letter::own_event;

/// The category of the streams. Each subscriber and each command has a stream of its own, so that a dead letter of the
/// reacting subscriber holds up only the failures of the same origin.
const CATEGORY: &str = "catga.failure";

/// A subscriber, an outbox or an inbox has given up: an event or a message has become a dead letter.
///
/// It is recorded once for each dead letter, with the tenant, the principal and the correlation id of the failed event.
/// The dead letter stays until it is retried or discarded.
///
/// A retry that fails again records no second event. A subscriber without a retry policy repeats its dead letters after
/// an outage, so the delivery can still succeed after this event. For an inbox, `event` and `stream` name the record of
/// the failed message, and [`letter_id`](Self::letter_id) finds the message.
///
/// The events are stored as JSON in the stream `catga.failure/subscriber/NAME`, and are never forgotten.
///
/// Tables, subscribers with `each = "node"` and the rejected messages of an inbox record none.
///
/// # Example
/// ```
/// use catga::failures::DeliveryFailed;
/// use catga::prelude::*;
///
/// struct Alerts;
///
/// #[service]
/// impl Alerts {
///     #[subscriber(name = "alert", each = "cluster", from = "now", on_failure = "pass")]
///     async fn alert(&self, failed: &DeliveryFailed) -> Result<(), Fault> {
///         eprintln!("{} has given up an event of {}", failed.subscriber, failed.stream);
///         Ok(())
///     }
/// }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DeliveryFailed {
    /// The name of the subscriber or the bridge.
    pub subscriber: String,
    /// The name of the failed event; `catga.inbox.failed` for the message of an inbox.
    pub event: String,
    /// The stream of the failed event, such as `invoice/7`.
    pub stream: String,
    /// The position of the failed event's effect.
    pub position: Position,
    /// The index of the failed event within that effect.
    pub index: u32,
    /// The number of attempts.
    pub attempts: u32,
}

/// A job has ended without success.
///
/// It is recorded once for each job, with the tenant, the principal and the correlation id of the sender. A job whose
/// command is a saga has succeeded once that saga has begun. A failure that `or_else` takes records no event.
///
/// A retry that fails again records no second event. The events are stored as JSON in the stream
/// `catga.failure/send/COMMAND`, and are never forgotten.
///
/// Like [`DeliveryFailed`], it is recorded only while a subscriber or an outbox takes it, and never for work that a
/// failure event has caused. Cancelled jobs and repeated compensations record none.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// use catga::failures::{SendFailed, SendFailure};
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "invoice.mail")]
/// # struct Mail { invoice: u64 }
///
/// // A subscriber gets this event from the journal. A test makes it with `of`.
/// let failed = SendFailed::of::<Mail>(&("mail", 7), SendFailure::DeadLetter);
/// assert!(failed.is::<Mail>());
/// assert_eq!(failed.key::<u64>()?, 7);
/// # Ok::<_, Fault>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SendFailed {
    /// The parts of the job's name, joined by `/`, such as `mail/7`; a UUID if the program has chosen no name.
    pub name: String,
    /// The tenant within which the name is stored.
    #[serde(default, rename = "tenant", skip_serializing_if = "Option::is_none")]
    pub(crate) name_owner: Option<String>,
    /// The name of the command.
    pub command: String,
    /// How the job has ended.
    pub reason: SendFailure,
    /// The number of attempts.
    pub attempts: u32,
}

/// How a job has ended without success.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// use catga::failures::{SendFailed, SendFailure};
///
/// async fn discard(node: &Node, failed: &SendFailed) -> Result<(), Fault> {
///     if failed.reason == SendFailure::DeadLetter {
///         node.letters().discard(&failed.letter_id()).await?;
///     }
///     Ok(())
/// }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum SendFailure {
    /// The handler has rejected the command. The job is a dead letter, unless it has `ignore_rejection` or
    /// `keep_status`.
    Rejected,
    /// The last attempt has failed. The job stays until it is retried or discarded.
    DeadLetter,
    /// The time of `expires_after` has passed. The job is gone.
    Expired,
}

impl DeliveryFailed {
    /// The failure of `subscriber` at `event`, for a test.
    pub fn of<E: StreamEvent>(subscriber: &str, event: &E) -> Self {
        Self {
            subscriber: subscriber.to_owned(),
            event: E::NAME.to_owned(),
            stream: event.stream().map(|stream| stream.to_string()).unwrap_or_default(),
            position: Position::default(),
            index: 0,
            attempts: 1,
        }
    }

    /// Parses the last part of the stream's name: the 7 of `invoice/7`.
    ///
    /// # Errors
    /// When that part is no `K`.
    pub fn key<K: FromStr>(&self) -> Result<K, Fault> {
        last_part(&self.stream)
    }

    /// The id of the dead letter, by which [`Node::letters`](crate::Node::letters) retries or discards it.
    pub fn letter_id(&self) -> String {
        format!("subscriber:{}:{}.{}", self.subscriber, self.position, self.index)
    }
}

impl SendFailed {
    /// The failure of the job `name`, whose command is a `C`, for a test.
    pub fn of<C: Message>(name: &(impl StreamKey + ?Sized), reason: SendFailure) -> Self {
        Self {
            name: send_name(name),
            name_owner: None,
            command: C::NAME.to_owned(),
            reason,
            attempts: 1,
        }
    }

    /// True if the command of the job is a `C`.
    pub fn is<C: Message>(&self) -> bool {
        self.command == C::NAME
    }

    /// Parses the last part of the job's name: the 7 of `("mail", 7)`.
    ///
    /// # Errors
    /// When that part is no `K`.
    pub fn key<K: FromStr>(&self) -> Result<K, Fault> {
        last_part(&self.name)
    }

    /// The id of the dead letter, by which [`Node::letters`](crate::Node::letters) retries or discards it. There is
    /// none after an expiry, or after a rejection that the program has taken.
    pub fn letter_id(&self) -> String {
        match &self.name_owner {
            Some(tenant) => format!("send:{}", owned_name(&self.name, tenant)),
            None => format!("send:{}", self.name),
        }
    }
}

/// The parts of `name`, escaped and joined as in the stored name of a job.
pub(crate) fn send_name(name: &(impl StreamKey + ?Sized)) -> String {
    // With an empty category, the name of a stream is a slash and the name of a job.
    StreamName::new("", name).as_str().get(1..).unwrap_or_default().to_owned()
}

/// Parses what follows the last `/` in the escaped `name`.
fn last_part<K: FromStr>(name: &str) -> Result<K, Fault> {
    let escaped = name.rsplit('/').next().unwrap_or(name);
    let part = escaped.replace("%2F", "/").replace("%25", "%");
    let wanted = std::any::type_name::<K>();
    part.parse().map_err(|_| Fault::invalid(format!("the last part of `{name}` is no `{wanted}`")))
}

impl Message for DeliveryFailed {
    const NAME: &'static str = "catga.delivery.failed";
    type Format = OwnJson;
}

impl Event for DeliveryFailed {
    const EPHEMERAL: bool = false;
    const CATEGORIES: &'static [&'static str] = &[CATEGORY];

    fn stream(&self) -> Option<StreamName> {
        Some(StreamName::new(CATEGORY, &("subscriber", &self.subscriber)))
    }
}

impl Message for SendFailed {
    const NAME: &'static str = "catga.send.failed";
    type Format = OwnJson;
}

impl Event for SendFailed {
    const EPHEMERAL: bool = false;
    const CATEGORIES: &'static [&'static str] = &[CATEGORY];

    fn stream(&self) -> Option<StreamName> {
        Some(StreamName::new(CATEGORY, &("send", &self.command)))
    }
}

/// Encodes one of the two events for an effect.
pub(crate) fn failure_event<E: Event>(failed: &E) -> NewEvent {
    let stream = failed.stream().expect("both events have a stream");
    let payload = serde_json::to_vec(failed).expect("both events have only texts and numbers");
    own_event(stream, E::NAME, payload.into())
}

/// True for the name of either event.
pub(crate) fn is_failure_event(name: &str) -> bool {
    name == DeliveryFailed::NAME || name == SendFailed::NAME
}

/// The format of the two events. They are JSON whatever format the program uses, so that any build can show them.
#[derive(Debug)]
pub struct OwnJson;

impl Format for OwnJson {
    const NAME: &'static str = "json";

    fn encode<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        serde_json::to_writer(out, value).map_err(EncodeError::new)
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
        serde_json::from_slice(bytes).map_err(DecodeError::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_the_last_part_of_a_name_as_the_program_has_written_it() {
        let failed = SendFailed::of::<SendFailed>(&("acme", "50% a/b"), SendFailure::Rejected);
        assert_eq!(failed.key(), Ok("50% a/b".to_owned()));
        assert!(failed.key::<u64>().is_err_and(|fault| fault.message().contains("is no `u64`")));
        assert_eq!(SendFailed::of::<SendFailed>(&7, SendFailure::Rejected).key(), Ok(7));
    }
}
