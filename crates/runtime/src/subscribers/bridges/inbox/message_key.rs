//! Derives the idempotency key of a message, and distinguishes a redelivery from a different message that reuses the
//! id.
//!
//! The key derives from the id. With the key, an effect records two hashes of the message. If a later message has the
//! same key and matching hashes, it is a duplicate and is skipped. If the hashes differ, it becomes a dead letter. The
//! journal stores the keys and the hashes, so their derivation must never change.
//!
//! - The *payload hash* covers the body, and ignores the order of JSON fields and list elements. Older effects have
//!   only this hash.
//! - The *digest* covers the whole *content*: the type, the key (`BrokerMessage::key`) and the body of the message.
//!
//! A function of [`Inbox::map`] may also read headers, so two messages with the same content can map to different
//! commands. In such an inbox the digest has two halves: the content hashed with the headers, and the content hashed
//! with the command. A message is a duplicate if either half matches. The other half may differ: a producer may add
//! headers when it retries, and the function may put the current time into the command.

use catga_broker::{BrokerMessage, bytes_of};
use catga_engine::{IdempotencyKey, Lookup};
use catga_journal::Journal;
use catga_vocabulary::{EncodedCommand, Fault, MessageId, owned_name};
use serde_json::Value;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::Inbox;
use crate::command::admission::PayloadHashes;
use crate::command::catalog::Catalog;
use crate::command::stored::derived_key;
use crate::subscribers::bridges::cloud_event::{is_from_outbox, type_of};

/// The most digits that a number in a [`Value`] is sure to keep. A longer number may be rounded.
const EXACT_DIGITS: usize = 15;

/// The prefixes of the headers that brokers and tracers add or change on the way. These headers are not hashed.
const TRANSIT_HEADERS: &[&str] = &[
    "nats-",
    "traceparent",
    "tracestate",
    "x-acquired-count",
    "x-death",
    "x-delivery-count",
    "x-first-death-",
    "x-last-death-",
];

/// Further attributes and headers that are not hashed. They are already part of the key or of the content, or say
/// nothing about the command.
const STANDARD_HEADERS: &[&str] = &["id", "message-id", "source", "specversion", "time", "type"];

/// The mask of the low half of a digest.
const LOW_HALF: u64 = u32::MAX as u64;

/// The idempotency key of a message, and the hashes of the message.
#[derive(Clone)]
pub(super) struct MessageKey {
    key: IdempotencyKey,
    /// The hash of the body, which ignores the order of JSON fields and list elements.
    payload_hash: u64,
    content_hash: u64,
    /// The digest with two halves: the high half covers the headers, and the low half the command.
    split_digest: u64,
    /// The digest that the effect records, which is either `content_hash` or `split_digest`.
    digest: u64,
}

/// Whether the journal has seen the key of a message.
pub(super) enum Seen {
    /// The key is new, or has expired.
    Never,
    /// The journal has recorded this very message.
    Before,
    /// The journal has recorded another message with the same id.
    WithOtherContent,
}

/// The command to which a message was mapped.
#[derive(Clone, Copy)]
struct HashedCommand<'a> {
    name: &'a str,
    /// The hash of the command's payload. Zero unless the inbox has a custom mapping.
    hash: u64,
}

/// Whether the order of the elements in JSON lists changes a hash.
#[derive(Clone, Copy)]
enum ListOrder {
    Hashed,
    Ignored,
}

impl Inbox {
    /// The scope of this inbox's idempotency keys. It cannot collide with the scope of a caller's key, which always
    /// contains a line break while this one does not.
    pub(super) fn key_scope(&self) -> String {
        self.stream().to_string()
    }

    /// The idempotency key of `message`; `None` if it has no id, or the inbox ignores ids. `command` is `None`
    /// if the mapping of the message has failed.
    pub(super) fn message_key(
        &self,
        message: &BrokerMessage,
        command: Option<&EncodedCommand>,
        tenant: Option<&str>,
        catalog: &Catalog,
    ) -> Option<MessageKey> {
        if self.ignores_ids {
            return None;
        }

        let has_custom_mapping = self.has_custom_mapping();
        let command = command.map(|command| {
            let hash = if has_custom_mapping { command_hash(command, catalog) } else { 0 };
            HashedCommand { name: &command.name, hash }
        });
        let mut message_key =
            MessageKey::of(self.key_scope(), message, command, has_custom_mapping)?;
        // The producers of two tenants may choose the same id. The id of a row is unique in its database.
        if let Some(tenant) = tenant
            && !self.is_own_database
        {
            message_key.key.key = derived_key(&owned_name(message_key.as_str(), tenant));
        }
        Some(message_key)
    }
}

impl MessageKey {
    /// Returns `None` if `message` has no id, or a blank one.
    fn of(
        scope: String,
        message: &BrokerMessage,
        command: Option<HashedCommand<'_>>,
        has_custom_mapping: bool,
    ) -> Option<Self> {
        let id = message.id.as_ref().filter(|id| !id.trim().is_empty())?;
        let source = message.attribute("source").unwrap_or_default();
        let key = idempotency_key(scope, source, id);
        let payload_hash = body_hash(&message.body, ListOrder::Ignored);
        let content_hash = content_hash(message, command.map(|command| command.name));

        let headers_hash = headers_hash(message);
        let command_hash = match command {
            Some(command) => xxh3_64_with_seed(command.name.as_bytes(), command.hash),
            None => headers_hash,
        };
        let half = |hash: u64| xxh3_64_with_seed(&hash.to_le_bytes(), content_hash) & LOW_HALF;
        let split_digest = (half(headers_hash) << 32) | half(command_hash);

        // Record the split digest only if headers may affect the command: the inbox has a custom mapping, and the
        // message does not come from an outbox.
        let headers_matter = has_custom_mapping && !is_from_outbox(message);
        let digest = if headers_matter { split_digest } else { content_hash };
        Some(Self { key, payload_hash, content_hash, split_digest, digest })
    }

    /// True if `message` is recorded in the oldest form, either as a command or as a dead letter.
    ///
    /// That form replaces invalid UTF-8 in the source and the id, and so may have another key. Its hash covers only the
    /// body, ignoring the order of JSON fields and list elements.
    pub(super) async fn is_recorded_by_earlier_release(
        journal: &dyn Journal,
        scope: String,
        message: &BrokerMessage,
    ) -> Result<bool, Fault> {
        let Some(id) = &message.id else { return Ok(false) };
        let source = message.attribute("source").unwrap_or_default();
        let lossy = |text: &str| String::from_utf8_lossy(&bytes_of(text)).into_owned();
        let key = idempotency_key(scope, &lossy(source), &lossy(id));
        let hash = body_hash(&message.body, ListOrder::Ignored);
        let earlier =
            Self { key, payload_hash: hash, content_hash: hash, split_digest: hash, digest: hash };
        earlier.find_in(journal).await
    }

    /// True if the inbox has recorded this message, as a command or as a dead letter, while it was called `name`.
    pub(super) async fn is_recorded_under(
        &self,
        journal: &dyn Journal,
        name: &str,
    ) -> Result<bool, Fault> {
        let mut other = self.clone();
        other.key.scope = Inbox::stream_of(name).to_string();
        other.find_in(journal).await
    }

    async fn find_in(mut self, journal: &dyn Journal) -> Result<bool, Fault> {
        let mut seen = self.look_up(journal).await?;
        if matches!(seen, Seen::WithOtherContent) {
            // The first lookup has changed the key to that of the message's dead letter. Look that up too.
            seen = self.look_up(journal).await?;
        }
        Ok(matches!(seen, Seen::Before))
    }

    /// Looks up the key in the journal, and compares the recorded hashes with those of this message.
    ///
    /// If another message has used the key, this changes `self` to a second key, which also derives from the body. The
    /// dead letter is recorded under that key, so that redeliveries of this message make only one dead letter.
    pub(super) async fn look_up(&mut self, journal: &dyn Journal) -> Result<Seen, Fault> {
        let is_same_message = match journal.lookup_key(&self.key, self.payload_hash)? {
            Lookup::New | Lookup::Expired => return Ok(Seen::Never),
            Lookup::Known { .. } => {
                let recorded = journal.recorded(MessageId::default(), Some(&self.key)).await?;
                self.matches_digest(recorded.map_or(0, |(_, digest)| digest))
            }
            // Some stored effects have the content hash in place of the payload hash.
            Lookup::PayloadMismatch => self.is_known_by_content(journal, &self.key)?,
        };
        if is_same_message {
            return Ok(Seen::Before);
        }

        // Check whether this message is already a dead letter. The keys of some stored dead letters derive from the
        // content hash, and not from the payload hash.
        let former_dead_letter_key = IdempotencyKey {
            scope: self.key.scope.clone(),
            key: self.dead_letter_key(self.content_hash),
        };
        if self.is_known_by_content(journal, &former_dead_letter_key)? {
            return Ok(Seen::Before);
        }

        self.key.key = self.dead_letter_key(self.payload_hash);
        Ok(Seen::WithOtherContent)
    }

    /// True if the digest `recorded` belongs to this message.
    fn matches_digest(&self, recorded: u64) -> bool {
        // Zero means that the message was recorded without a digest, which counts as a match. `for_effect` therefore
        // records a digest of zero as 1.
        if recorded == 0 || recorded == self.content_hash.max(1) {
            return true;
        }

        let difference = recorded ^ self.split_digest;
        let has_same_headers = difference <= LOW_HALF;
        let has_same_command = difference & LOW_HALF == 0;
        has_same_headers || has_same_command
    }

    /// True if the journal has `key` with this message's content hash as the payload hash.
    fn is_known_by_content(
        &self,
        journal: &dyn Journal,
        key: &IdempotencyKey,
    ) -> Result<bool, Fault> {
        Ok(matches!(journal.lookup_key(key, self.content_hash)?, Lookup::Known { .. }))
    }

    /// The key for the dead letter of a message that reuses another message's id. `hash` is a hash of the new message.
    fn dead_letter_key(&self, hash: u64) -> String {
        derived_key(&format!("{}/{:x}", self.key.key, hash))
    }

    /// The key without its scope.
    pub(super) fn as_str(&self) -> &str {
        &self.key.key
    }

    /// The key and the hashes that the effect of the message records.
    pub(super) fn for_effect(&self) -> (IdempotencyKey, PayloadHashes) {
        // Avoid zero, which stands for "no digest".
        let hashes = PayloadHashes { exact: self.payload_hash, digest: self.digest.max(1) };
        (self.key.clone(), hashes)
    }
}

/// The key for a message with this `source` attribute and this `id`. Only both together identify a CloudEvent.
fn idempotency_key(scope: String, source: &str, id: &str) -> IdempotencyKey {
    // The length keeps the text unambiguous, since a source may contain slashes.
    IdempotencyKey { scope, key: derived_key(&format!("{}/{source}/{id}", source.len())) }
}

/// Hashes the type, the key and the body of `message`. If it has no type, its route and the name of its command stand
/// in for the type.
fn content_hash(message: &BrokerMessage, command_name: Option<&str>) -> u64 {
    // Ignore the order of lists in an outbox's message: after a failover, the outbox may publish an event again with
    // the elements of a set in another order. That is safe, since the id of such a message is itself a hash of the
    // event.
    let list_order = if is_from_outbox(message) { ListOrder::Ignored } else { ListOrder::Hashed };
    let mut hash =
        body_hash(&message.body, list_order).wrapping_add(long_numbers_hash(&message.body));

    let key = message.key.as_deref();
    let texts = match type_of(message) {
        Some(message_type) => [Some(message_type), None, key],
        None => [message.route.as_deref(), command_name, key],
    };
    for text in texts {
        hash = xxh3_64_with_seed(text.unwrap_or_default().as_bytes(), hash);
    }
    hash
}

/// Hashes the payload of `command`, including the order within its lists. Zero if the catalog
/// lacks the command.
fn command_hash(command: &EncodedCommand, catalog: &Catalog) -> u64 {
    let Ok(entry) = catalog.get(&command.name) else { return 0 };
    let order_of_lists = (entry.schemas.order)(&command.payload).map_or(0, |order| order.lists);
    (entry.schemas.digest)(&command.payload) ^ order_of_lists
}

/// Hashes the custom headers and attributes of `message`, in any order. Zero if it has none.
fn headers_hash(message: &BrokerMessage) -> u64 {
    let mut sum: u64 = 0;
    for (name, value) in message.attributes.iter().chain(&message.headers) {
        let name = name.to_ascii_lowercase();
        let is_custom = !STANDARD_HEADERS.contains(&name.as_str())
            && !TRANSIT_HEADERS.iter().any(|prefix| name.starts_with(prefix));
        if is_custom {
            sum = sum.wrapping_add(xxh3_64_with_seed(value.as_bytes(), xxh3_64(name.as_bytes())));
        }
    }
    sum
}

/// Hashes the body of a message. In JSON, whitespace and the order of fields are ignored. Any other body is hashed byte
/// by byte.
fn body_hash(body: &[u8], list_order: ListOrder) -> u64 {
    match serde_json::from_slice(body) {
        Ok(value) => value_hash(&value, list_order),
        Err(_) => xxh3_64(body),
    }
}

/// Hashes a JSON value. The recursion is bounded, since serde_json limits the depth of what it parses.
fn value_hash(value: &Value, list_order: ListOrder) -> u64 {
    let hash = |value: &Value| value_hash(value, list_order);
    let hash_field = |(name, value): (&String, _)| xxh3_64_with_seed(name.as_bytes(), hash(value));
    let mix = |seed, hash: u64| xxh3_64_with_seed(&hash.to_le_bytes(), seed);

    // A sum of hashes ignores their order. The seeds 1, 2 and 3 keep the kinds of containers apart.
    match (value, list_order) {
        (Value::Array(values), ListOrder::Hashed) => values.iter().map(hash).fold(3, mix),
        (Value::Array(values), ListOrder::Ignored) => {
            mix(1, values.iter().map(hash).fold(0, u64::wrapping_add))
        }
        (Value::Object(fields), _) => {
            mix(2, fields.iter().map(hash_field).fold(0, u64::wrapping_add))
        }
        (scalar, _) => xxh3_64(scalar.to_string().as_bytes()),
    }
}

/// Hashes the text of each number in `body` that a [`Value`] may round. Two bodies that differ only in the last digits
/// of such a number would otherwise have the same hash.
fn long_numbers_hash(body: &[u8]) -> u64 {
    let numbers = body.split(|byte| !byte.is_ascii_digit() && *byte != b'.');
    let long_numbers = numbers.filter(|number| number.len() > EXACT_DIGITS);
    long_numbers.map(xxh3_64).fold(0, u64::wrapping_add)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use catga_engine::{Directive, Effect};
    use catga_host::TokioHost;
    use catga_vocabulary::{AttemptId, NodeName, SessionId};

    use super::*;
    use crate::{Backend, Memory};

    #[test]
    fn an_effect_has_the_hash_that_earlier_releases_compare() {
        let mut message = BrokerMessage::default();
        message.id = Some("1".to_owned());
        message.key = Some("ann".to_owned());
        message.body = "no JSON".into();
        let command = HashedCommand { name: "order.place", hash: 1 };
        let has_custom_mapping = false;

        let key = MessageKey::of(String::new(), &message, Some(command), has_custom_mapping);

        let (_, hashes) = key.expect("an id").for_effect();
        assert_eq!(hashes.exact, xxh3_64(b"no JSON"));
    }

    #[tokio::test]
    async fn a_dead_letter_whose_key_an_earlier_build_derived_from_the_content_is_known() {
        let parts = Memory.open(Arc::new(TokioHost::current()), NodeName::new("node")).await;
        let journal = parts.expect("it opens").journal;
        let effect = |session, sequence| {
            let message = MessageId::new(SessionId(session), sequence);
            Effect::new(message, AttemptId { message, term: 0, sequence: 0 })
        };
        let directive = Some(Directive::OpenSession { node: "node".to_owned(), nonce: 1 });
        journal.commit(Effect { directive, ..effect(0, 1) }).await.expect("a session");
        let session = journal.applied().get().0;

        // The journal has a message with the content hash 1, and a dead letter for one with the hash 2.
        let key = idempotency_key("in".to_owned(), "", "id");
        let dead_letter_key =
            IdempotencyKey { key: derived_key(&format!("{}/2", key.key)), ..key.clone() };
        for (payload_hash, key) in [(1, Some(key.clone())), (2, Some(dead_letter_key))] {
            let effect = Effect { key, payload_hash, ..effect(session, payload_hash) };
            journal.commit(effect).await.expect("recorded");
        }

        let mut redelivered =
            MessageKey { key, payload_hash: 9, content_hash: 2, split_digest: 3, digest: 2 };
        let seen = redelivered.look_up(&*journal).await;
        assert!(matches!(seen, Ok(Seen::Before)));
    }
}
