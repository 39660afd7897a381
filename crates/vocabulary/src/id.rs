use std::any::type_name;
use std::fmt;
use std::ops::{Add, Sub};
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, SystemTimeError};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use uuid::Uuid;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128};

use crate::{Fault, Offset};

/// Says whether a generated id may be used. If not, another one is drawn. A shard takes only the ids that belong to it.
pub type IdCheck = dyn Fn(Uuid) -> Result<bool, Fault> + Send + Sync;

/// Identifies the session of one start of a node by the offset of the effect that opened it.
///
/// A new session closes the previous one of the node. Effects that open a session use the id zero.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct SessionId(pub u64);

/// Identifies a command across all attempts.
///
/// A second effect with the same id is a duplicate, and its caller gets the first answer.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct MessageId {
    /// The session that generated the id.
    pub session: SessionId,
    /// The number within that session, from 1.
    pub sequence: u64,
}

impl MessageId {
    /// The id with the number `sequence` in `session`.
    pub const fn new(session: SessionId, sequence: u64) -> Self {
        Self { session, sequence }
    }
}

crate::format_by!(Display for MessageId, |id, f| write!(f, "{}.{}", id.session.0, id.sequence));

/// The name of a node (`NODE_ID`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeName(Arc<str>);

impl NodeName {
    /// The name from the configuration.
    pub fn new(name: impl Into<Arc<str>>) -> Self {
        Self(name.into())
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

crate::format_by!(Display for NodeName, |name, f| f.write_str(&name.0));

/// A wall-clock time: milliseconds since the Unix epoch, UTC.
///
/// Human-readable formats contain it as RFC 3339 text, `2026-11-21T09:30:00.000Z`, and others as the number.
/// Adding or subtracting a `Duration` saturates at the years 1970 and 9999.
///
/// # Example
/// ```
/// use std::time::Duration;
///
/// use catga::Timestamp;
///
/// let placed = Timestamp::from_millis(1_000);
/// assert_eq!((placed + Duration::from_secs(2)).as_millis(), 3_000);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(
    feature = "openapi",
    derive(utoipa::ToSchema),
    schema(value_type = String, format = DateTime, description = "A time, as in RFC 3339")
)]
pub struct Timestamp(u64);

/// The end of the year 9999, the last time that RFC 3339 can express in every time zone.
const LAST_MILLIS: u64 = 253_402_207_200_000;

impl Timestamp {
    /// The time `millis` milliseconds after the Unix epoch, at most the end of the year 9999.
    pub const fn from_millis(millis: u64) -> Self {
        Self(if millis > LAST_MILLIS { LAST_MILLIS } else { millis })
    }

    /// Milliseconds since the Unix epoch.
    pub const fn as_millis(self) -> u64 {
        self.0
    }
}

impl Add<Duration> for Timestamp {
    type Output = Self;

    fn add(self, time: Duration) -> Self {
        Self::from_millis(self.0.saturating_add(time.as_millis().try_into().unwrap_or(u64::MAX)))
    }
}

impl Sub<Duration> for Timestamp {
    type Output = Self;

    fn sub(self, time: Duration) -> Self {
        Self(self.0.saturating_sub(time.as_millis().try_into().unwrap_or(u64::MAX)))
    }
}

impl From<Timestamp> for SystemTime {
    fn from(time: Timestamp) -> Self {
        Self::UNIX_EPOCH + Duration::from_millis(time.0)
    }
}

/// Fails for a time before 1970.
impl TryFrom<SystemTime> for Timestamp {
    type Error = SystemTimeError;

    fn try_from(time: SystemTime) -> Result<Self, Self::Error> {
        Ok(Self(0) + time.duration_since(SystemTime::UNIX_EPOCH)?)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = jiff::Timestamp::from_millisecond(self.0 as i64)
            .expect("no timestamp is after the year 9999");
        write!(f, "{time:.3}")
    }
}

/// The text is not a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParseTimestampError(String);

impl fmt::Display for ParseTimestampError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "not a time such as 2026-11-21T09:30:00Z: {}", self.0)
    }
}

impl std::error::Error for ParseTimestampError {}

impl FromStr for Timestamp {
    type Err = ParseTimestampError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let time: jiff::Timestamp =
            text.parse().map_err(|error: jiff::Error| ParseTimestampError(error.to_string()))?;
        let millis = u64::try_from(time.as_millisecond())
            .map_err(|_| ParseTimestampError("it is before 1970".to_owned()))?;
        Ok(Self::from_millis(millis))
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_u64(self.0)
        }
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            u64::deserialize(deserializer).map(Self::from_millis)
        } else if is_buffer::<D>() {
            // The buffer returns its text or number only for an identifier.
            deserializer.deserialize_identifier(TimestampVisitor)
        } else {
            deserializer.deserialize_string(TimestampVisitor)
        }
    }
}

/// True for the buffer in which serde reads `flatten`, `tag` and `untagged` (serde, `private/de.rs`,
/// `ContentDeserializer`). It claims to be human-readable, but has the numbers of compact formats.
///
/// Only the name of its type distinguishes it from a format. Formats such as CSV and RON do not accept text as an
/// identifier.
fn is_buffer<D>() -> bool {
    let name = type_name::<D>();
    name.contains("::ContentDeserializer<") || name.contains("::ContentRefDeserializer<")
}

/// The smallest number that is read as a time where text is expected: 3 March 1973. Smaller numbers are other
/// values, which an `untagged` enum may contain.
const FIRST_MILLIS: u64 = 100_000_000_000;

struct TimestampVisitor;

impl de::Visitor<'_> for TimestampVisitor {
    type Value = Timestamp;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a time such as 2026-11-21T09:30:00Z")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Timestamp, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_u64<E: de::Error>(self, millis: u64) -> Result<Timestamp, E> {
        if millis < FIRST_MILLIS {
            return Err(E::invalid_type(de::Unexpected::Unsigned(millis), &self));
        }
        Ok(Timestamp::from_millis(millis))
    }
}

/// Derives the `counter`-th UUID of a command, the same for every attempt.
///
/// The result is a version 7 UUID (RFC 9562) and sorts by the time `at`. The other 74 bits are a hash of the
/// journal's incarnation, the message id and the counter, which any client can compute. A node gives such ids only to
/// the subscribers of events that are older than the secret of their journal.
pub fn derive_uuid(incarnation: u64, id: MessageId, counter: u64, at: Timestamp) -> Uuid {
    let mut seed = [0u8; 32];
    seed[..8].copy_from_slice(&incarnation.to_le_bytes());
    seed[8..16].copy_from_slice(&id.session.0.to_le_bytes());
    seed[16..24].copy_from_slice(&id.sequence.to_le_bytes());
    seed[24..].copy_from_slice(&counter.to_le_bytes());
    uuid_at(at, xxh3_128(&seed))
}

/// A version 7 UUID with the time `at` and 74 bits of `hash`.
#[inline]
pub(crate) fn uuid_at(at: Timestamp, hash: u128) -> Uuid {
    let mut random = [0u8; 10];
    random.copy_from_slice(&hash.to_le_bytes()[..10]);
    uuid::Builder::from_unix_timestamp_millis(at.as_millis(), &random).into_uuid()
}

/// Identifies a delivery. The top bit of the session is set, so the id never collides with that of an effect.
pub(crate) fn delivery_id(subscriber: &str, offset: Offset, index: u32) -> MessageId {
    let hash = xxh3_64_with_seed(subscriber.as_bytes(), index.into());
    MessageId::new(SessionId(hash | 1 << 63), offset.0)
}

/// Hashes a payload, to detect a different payload under the same id (XXH3, 64 bits). Not collision-resistant against
/// an attacker.
pub fn payload_hash(payload: &[u8]) -> u64 {
    xxh3_64(payload)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_round_trips_as_rfc3339() {
        let time = Timestamp::from_millis(1_795_253_400_120);
        assert_eq!(time.to_string(), "2026-11-21T09:30:00.120Z");
        assert_eq!("2026-11-21T10:30:00.12+01:00".parse(), Ok(time));
        assert!("1969-12-31T23:59:59Z".parse::<Timestamp>().is_err());
        assert!("yesterday".parse::<Timestamp>().is_err());
        assert!(Timestamp::from_millis(u64::MAX).to_string().starts_with("9999-"));
    }

    /// A field of a format such as CSV, which does not accept text as an identifier.
    struct Field(&'static str);

    impl<'de> Deserializer<'de> for Field {
        type Error = de::value::Error;

        fn deserialize_any<V: de::Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
            visitor.visit_str(self.0)
        }

        fn deserialize_identifier<V: de::Visitor<'de>>(
            self,
            _: V,
        ) -> Result<V::Value, Self::Error> {
            Err(de::Error::custom("not an identifier"))
        }

        serde::forward_to_deserialize_any! {
            bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
            unit unit_struct newtype_struct seq tuple tuple_struct map struct enum ignored_any
        }
    }

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(untagged)]
    enum Seen {
        At(Timestamp),
    }

    #[test]
    fn a_timestamp_is_read_from_text_and_from_a_buffered_number() {
        let time = Timestamp::from_millis(1_795_253_400_120);
        assert_eq!(Timestamp::deserialize(Field("2026-11-21T09:30:00.120Z")), Ok(time));
        assert_eq!(Seen::deserialize(Field("2026-11-21T09:30:00.120Z")), Ok(Seen::At(time)));
        let number = de::value::U64Deserializer::<de::value::Error>::new(time.as_millis());
        assert_eq!(Seen::deserialize(number), Ok(Seen::At(time)));
    }

    #[test]
    fn derived_ids_are_equal_for_each_attempt_and_unique_for_each_counter() {
        let id = MessageId::new(SessionId(7), 42);
        let at = Timestamp::from_millis(1_795_255_800_123);
        let first = derive_uuid(1, id, 0, at);
        assert_eq!(first, derive_uuid(1, id, 0, at));
        assert_ne!(first, derive_uuid(1, id, 1, at));
        assert_ne!(first, derive_uuid(2, id, 0, at));
        assert_eq!(first.get_version_num(), 7);
    }

    #[test]
    fn delivery_ids_are_unique() {
        let ids = [
            delivery_id("mail", Offset(1), 0),
            delivery_id("mail", Offset(1), 1),
            delivery_id("mail", Offset(2), 0),
            delivery_id("post", Offset(1), 0),
        ];
        for (i, left) in ids.iter().enumerate() {
            assert!(left.session.0 > u64::MAX / 2, "no session has such a number");
            assert!(!ids[i + 1..].contains(left));
        }
        assert_eq!(ids[0], delivery_id("mail", Offset(1), 0));
    }
}
