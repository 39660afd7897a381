//! Tells a message that is delivered again from another message with the same id.
//!
//! The journal stores the keys and the hashes, so neither may change. The hash of an effect is that of the body without
//! any order, which is all that earlier releases compare. Its digest is the hash of the whole content.
//!
//! A `map` may also read headers. The digest then has two halves: the content with the headers, and the content with
//! the command. One equal half proves a duplicate, since producers add headers to a retry, and a `map` may read a clock.

use catga_broker::{BrokerMessage, bytes_of};
use catga_core::{Fault, MessageId};
use catga_engine::{IdempotencyKey, Lookup};
use catga_journal::Journal;
use serde_json::Value;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::command::admission::PayloadHashes;
use crate::command::stored::derived_key;
use crate::subscribers::bridges::cloud_event::{is_from_outbox, type_of};

/// A number with more digits may be rounded in a [`Value`].
const EXACT_DIGITS: usize = 15;

/// The prefixes of headers that brokers and tracers add or change on the way.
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

/// The attributes and headers that are part of the key or the content, or say nothing about the command.
const STANDARD_HEADERS: &[&str] = &["id", "message-id", "source", "specversion", "time", "type"];

const LOW_HALF: u64 = u32::MAX as u64;

/// The idempotency key of a message, and its hashes.
pub(crate) struct MessageKey {
    key: IdempotencyKey,
    body: u64,
    content: u64,
    /// The digest of two halves.
    halves: u64,
    /// What the effect records: `content` or `halves`.
    digest: u64,
}

/// What the journal knows of a [`MessageKey`].
pub(super) enum Seen {
    Never,
    Before,
    /// An earlier message had the id. The key has changed, so that redeliveries of this one make one dead letter.
    WithOtherContent,
}

impl MessageKey {
    /// None if `message` has no id, or a blank one. `command` is the name and the hash of its command, if it has one.
    ///
    /// Source and id together identify a CloudEvent. The content is the type, the key and the body. Without a type,
    /// the route and the command stand for it.
    pub(crate) fn of(
        scope: String,
        message: &BrokerMessage,
        command: Option<(&str, u64)>,
        has_map: bool,
    ) -> Option<Self> {
        let mapped = command.map(|(name, hash)| xxh3_64_with_seed(name.as_bytes(), hash));
        let command = command.map(|(name, _)| name);
        let id = message.id.as_ref().filter(|id| !id.trim().is_empty())?;
        let key = key_of(scope, message.attribute("source").unwrap_or_default(), id);
        let [kind, command] =
            type_of(message).map_or([message.route.as_deref(), command], |it| [Some(it), None]);
        let texts = [kind, command, message.key.as_deref()].map(Option::unwrap_or_default);
        // The id of an outbox's event proves its content, whose sets change their order after a failover.
        let body = body_hash(&message.body, !is_from_outbox(message));
        let body = body.wrapping_add(long_numbers_hash(&message.body));
        let content = texts.iter().fold(body, |hash, it| xxh3_64_with_seed(it.as_bytes(), hash));
        let headers = headers_hash(message);
        let half = |hash: u64| xxh3_64_with_seed(&hash.to_le_bytes(), content) & LOW_HALF;
        let halves = (half(headers) << 32) | half(mapped.unwrap_or(headers));
        // Earlier builds compare the digest with the content, so it has halves only where headers can matter.
        let needs_halves = has_map && !is_from_outbox(message);
        let digest = if needs_halves { halves } else { content };
        Some(Self { key, body: body_hash(&message.body, false), content, halves, digest })
    }

    /// True if an earlier release has recorded `message`. It kept only the valid bytes of an id, and of the content
    /// only the body without any order.
    pub(super) async fn is_recorded_earlier(
        journal: &dyn Journal,
        scope: String,
        message: &BrokerMessage,
    ) -> Result<bool, Fault> {
        let Some(id) = &message.id else { return Ok(false) };
        let lossy = |text: &str| String::from_utf8_lossy(&bytes_of(text)).into_owned();
        let key =
            key_of(scope, &lossy(message.attribute("source").unwrap_or_default()), &lossy(id));
        let body = body_hash(&message.body, false);
        let mut earlier = Self { key, body, content: body, halves: body, digest: body };
        Ok(match earlier.look_up(journal).await? {
            Seen::WithOtherContent => matches!(earlier.look_up(journal).await?, Seen::Before),
            seen => matches!(seen, Seen::Before),
        })
    }

    pub(super) async fn look_up(&mut self, journal: &dyn Journal) -> Result<Seen, Fault> {
        let id = MessageId::default();
        let key = &self.key;
        let is_same = match journal.lookup_key(key, self.body)? {
            Lookup::New | Lookup::Expired => return Ok(Seen::Never),
            Lookup::Known { .. } => {
                let digest = journal.recorded(id, Some(key)).await?.map_or(0, |(_, digest)| digest);
                let changed = digest ^ self.halves;
                let has_half = changed <= LOW_HALF || changed & LOW_HALF == 0;
                // An earlier release may have recorded no digest.
                digest == 0 || digest == self.content.max(1) || has_half
            }
            // Some builds have recorded the content as the hash.
            Lookup::PayloadMismatch => {
                matches!(journal.lookup_key(key, self.content)?, Lookup::Known { .. })
            }
        };
        // These builds have also derived the key of a dead letter from the content.
        let former = || IdempotencyKey {
            scope: self.key.scope.clone(),
            key: derived_key(&format!("{}/{:x}", self.key.key, self.content)),
        };
        if is_same || matches!(journal.lookup_key(&former(), self.content)?, Lookup::Known { .. }) {
            return Ok(Seen::Before);
        }
        self.key.key = derived_key(&format!("{}/{:x}", self.key.key, self.body));
        Ok(Seen::WithOtherContent)
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.key.key
    }

    pub(super) fn for_effect(&self) -> (IdempotencyKey, PayloadHashes) {
        (self.key.clone(), PayloadHashes { exact: self.body, digest: self.digest.max(1) })
    }
}

/// The scope cannot collide with a caller's, which always contains a line break.
fn key_of(scope: String, source: &str, id: &str) -> IdempotencyKey {
    IdempotencyKey { scope, key: derived_key(&format!("{}/{source}/{id}", source.len())) }
}

/// Hashes the headers and attributes of the producer's own; zero if there are none.
fn headers_hash(message: &BrokerMessage) -> u64 {
    let hashes = message.attributes.iter().chain(&message.headers).filter_map(|(name, value)| {
        let name = name.to_ascii_lowercase();
        let is_own = !STANDARD_HEADERS.contains(&&*name)
            && !TRANSIT_HEADERS.iter().any(|prefix| name.starts_with(prefix));
        is_own.then(|| xxh3_64_with_seed(value.as_bytes(), xxh3_64(name.as_bytes())))
    });
    hashes.fold(0, u64::wrapping_add)
}

/// Ignores the blanks of JSON and the order of its fields, and that of its lists unless `has_order`.
fn body_hash(body: &[u8], has_order: bool) -> u64 {
    serde_json::from_slice(body).map_or_else(|_| xxh3_64(body), |it| value_hash(&it, has_order))
}

/// The recursion is bounded, since serde_json limits the depth.
fn value_hash(value: &Value, has_order: bool) -> u64 {
    let hash = |value: &Value| value_hash(value, has_order);
    let mix = |seed, hash: u64| xxh3_64_with_seed(&hash.to_le_bytes(), seed);
    let field = |(name, value): (&String, _)| xxh3_64_with_seed(name.as_bytes(), hash(value));
    match value {
        Value::Array(values) if has_order => values.iter().map(hash).fold(3, mix),
        Value::Array(values) => mix(1, values.iter().map(hash).fold(0, u64::wrapping_add)),
        Value::Object(fields) => mix(2, fields.iter().map(field).fold(0, u64::wrapping_add)),
        scalar => xxh3_64(scalar.to_string().as_bytes()),
    }
}

fn long_numbers_hash(body: &[u8]) -> u64 {
    let numbers = body.split(|byte| !byte.is_ascii_digit() && *byte != b'.');
    numbers.filter(|it| it.len() > EXACT_DIGITS).map(xxh3_64).fold(0, u64::wrapping_add)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use catga_core::{AttemptId, NodeName, SessionId};
    use catga_engine::{Directive, Effect};
    use catga_host::TokioHost;

    use super::*;
    use crate::{Backend, Memory};

    #[test]
    fn an_effect_has_the_hash_that_earlier_releases_compare() {
        let mut message = BrokerMessage::default();
        (message.id, message.key) = (Some("1".to_owned()), Some("ann".to_owned()));
        message.body = "no JSON".into();
        let key = MessageKey::of(String::new(), &message, Some(("order.place", 1)), false)
            .expect("an id");
        assert_eq!(key.for_effect().1.exact, xxh3_64(b"no JSON"));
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
        let key = key_of("in".to_owned(), "", "id");
        let of_letter =
            IdempotencyKey { key: derived_key(&format!("{}/2", key.key)), ..key.clone() };
        for (payload_hash, key) in [(1, Some(key.clone())), (2, Some(of_letter))] {
            let effect = Effect { key, payload_hash, ..effect(session, payload_hash) };
            journal.commit(effect).await.expect("recorded");
        }
        let seen =
            MessageKey { key, body: 9, content: 2, halves: 3, digest: 2 }.look_up(&*journal).await;
        assert!(matches!(seen, Ok(Seen::Before)));
    }
}
