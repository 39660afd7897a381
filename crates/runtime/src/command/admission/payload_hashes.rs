//! Hashes the payload of a command, to tell a retry from a different command with the same id or key.
//!
//! A hash of the bytes is not enough, since a command with a `HashSet` may be encoded in another order each time. So an
//! effect also records a *digest*, which ignores the order of elements. But `["ann", "bob"]` and `["bob", "ann"]` must
//! still differ in a list or a tuple. So an *order hash*, which covers the order within the decoded command's lists and
//! tuples, is mixed into the digest.

use catga_core::{Format, HashKey, payload_hash};
use prost::Message;

/// The hashes that tell a retry from a different command with the same id or key.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct PayloadHashes {
    /// The hash of the payload's bytes.
    #[prost(fixed64, tag = "1")]
    pub(crate) exact: u64,
    /// A hash that is equal for payloads that differ only in the order of their elements. Zero is reserved for "no
    /// digest"; a computed digest is always at least 1.
    #[prost(fixed64, tag = "2")]
    pub(crate) digest: u64,
}

/// Decodes a payload to find its [`PayloadShape`]. It is called only if the bytes of a retry are not the recorded ones.
pub(crate) type InspectPayload<'a> = &'a (dyn Fn() -> PayloadShape + Sync);

/// The facts about a payload that are known only after decoding it as the type of its command.
#[derive(Default)]
pub(crate) struct PayloadShape {
    /// True if equal commands may have different payloads, since a map or set has no fixed order.
    pub(crate) has_unordered_data: bool,
    /// The two order hashes that a recorded digest may include. New effects record the first, which is the
    /// [`list_order`](crate::command::payload_order::list_order). Older effects may have the second, which is the
    /// [`tuple_order`](crate::command::payload_order::tuple_order).
    pub(crate) orders: [u64; 2],
    /// The forms in which another release may have recorded the command. That release may have lacked some of its
    /// fields. It may also have hashed a password, if that field was a `String`.
    pub(crate) other_forms: Vec<PayloadForm>,
}

/// One way in which a command may have been hashed when it was recorded.
pub(crate) struct PayloadForm {
    pub(crate) hashes: PayloadHashes,
    /// See [`PayloadShape::orders`].
    pub(crate) orders: [u64; 2],
}

impl PayloadHashes {
    /// The hashes of a payload in the format `F`.
    pub(crate) fn of<F: Format>(payload: &[u8]) -> Self {
        Self { exact: payload_hash(payload), digest: F::digest(payload).max(1) }
    }

    /// The hashes of a payload of unknown format. There is no digest, so a retry must repeat the payload byte for byte.
    pub(crate) fn of_bytes(payload: &[u8]) -> Self {
        Self { exact: payload_hash(payload), digest: 0 }
    }

    /// Hashes both hashes again with the secret `key`, so that a guess of the payload cannot be tested without the key.
    pub(crate) fn keyed(self, key: HashKey) -> Self {
        Self {
            exact: key.hash([self.exact]) as u64,
            digest: (key.hash([self.digest]) as u64).max(1),
        }
    }

    /// These hashes, followed by their [keyed](Self::keyed) form if the journal has a secret `key`.
    ///
    /// A release may add `Private` to a field or remove it. So any command may have been recorded in either form.
    pub(crate) fn plain_and_keyed(self, key: Option<HashKey>) -> impl Iterator<Item = Self> {
        [self].into_iter().chain(key.map(|key| self.keyed(key)))
    }
}

/// Combines a digest with an order hash, which gives the digest that an effect records. A missing digest stays zero.
///
/// Peers send each other the digest without the order hash, since a recorded digest may include either order hash.
pub(crate) const fn with_order(digest: u64, order: u64) -> u64 {
    if digest == 0 { 0 } else { digest ^ order }
}
