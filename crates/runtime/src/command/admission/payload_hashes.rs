//! Hashes a command, to tell a retry from a different command with the same id or key.
//!
//! An effect records two hashes. The engine compares the *exact* one, which decides within one build of a program.
//! Another build may encode the same command with other fields, so the effect also has a *digest* of two parts:
//!
//! | the command comes from | its *origin*, 24 bits | its *content*, 40 bits |
//! |---|---|---|
//! | an HTTP route | the route and the name of the command | the route and what the client has sent |
//! | elsewhere | the executable and the type of the command | its name and its value, without fields that are `None` |
//!
//! No release changes the content. Different contents prove different commands only if they have the same origin.
//! The bits are stored, so the way in which they are computed must never change.

use catga_vocabulary::{HashKey, MessageId, RouteRequest, Shape, payload_hash};
use prost::Message;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The bit that is set in the digest of an HTTP request.
const OF_REQUEST: u64 = 1 << 63;

const CONTENT: u64 = (1 << 40) - 1;

const ORIGIN: u64 = !OF_REQUEST & !CONTENT;

/// The digest of an effect that begins a saga.
pub(super) const SAGA_DIGEST: u64 = 1;

/// The hashes that tell a retry from a different command with the same id or key.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct PayloadHashes {
    /// The hash of the payload's bytes, or of its value if the order of those bytes may vary.
    #[prost(fixed64, tag = "1")]
    pub(crate) exact: u64,
    /// The origin and the content. Zero if there is no digest.
    #[prost(fixed64, tag = "2")]
    pub(crate) digest: u64,
}

/// What the digests say about two commands whose exact hashes differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Same,
    Different,
    /// It is the same HTTP request, and another command has served it.
    OtherCommand,
    /// One command may be the retry of the other, in another release.
    Unknown,
}

impl PayloadHashes {
    /// The hashes of a command. `origin` is a hash of its type, to which [`in_build`](Self::in_build) adds the rest.
    pub(crate) const fn new(exact: u64, origin: u64, content: u64) -> Self {
        Self { exact, digest: origin & ORIGIN | content & CONTENT }
    }

    /// The hashes of a payload of unknown format. There is no digest, so a retry must repeat the payload byte for byte.
    pub(crate) fn of_bytes(payload: &[u8]) -> Self {
        Self { exact: payload_hash(payload), digest: 0 }
    }

    /// The hashes of a command whose payload is not known.
    pub(crate) const fn of_digest(digest: u64) -> Self {
        Self { exact: 0, digest }
    }

    /// The hashes with which the call `id` begins a saga. They match those of no other call.
    pub(crate) fn of_saga(id: MessageId) -> Self {
        let exact = xxh3_64_with_seed(&id.sequence.to_le_bytes(), id.session.0);
        Self { exact, digest: SAGA_DIGEST }
    }

    /// Adds the executable with the id `build` to the origin.
    pub(super) const fn in_build(self, build: u64) -> Self {
        Self { exact: self.exact, digest: self.digest ^ build & ORIGIN }
    }

    /// The hashes of `command` if it serves `request`.
    pub(super) fn for_request(mut self, command: &str, request: &RouteRequest) -> Self {
        if request.digest != 0 {
            self.digest = request.digest;
        }
        // Two commands in one scope may have equal payloads, and neither may get the answer of the other.
        if request.key_scope.is_some() {
            self.exact = xxh3_64_with_seed(command.as_bytes(), self.exact);
        }
        self
    }

    /// Hashes all that depends on the payload again with the secret `key`, so that a guess of the payload cannot be
    /// tested without the key.
    pub(crate) fn keyed(self, key: HashKey) -> Self {
        let content = key.hash([self.digest & CONTENT]) as u64;
        Self {
            exact: key.hash([self.exact]) as u64,
            digest: without_content(self.digest) | content & CONTENT,
        }
    }

    /// These hashes, followed by their [keyed](Self::keyed) form if the journal has a secret `key`.
    ///
    /// A release may add `Private` to a field or remove it. So any command may have been recorded in either form.
    pub(super) fn plain_and_keyed(self, key: Option<HashKey>) -> impl Iterator<Item = Self> {
        [self].into_iter().chain(key.map(|key| self.keyed(key)))
    }

    /// True if the digest is that of an HTTP request.
    pub(crate) const fn is_of_request(self) -> bool {
        self.digest & OF_REQUEST != 0
    }

    /// Compares the digest with `other`, that of a command with another exact hash.
    pub(super) fn compare(self, other: u64) -> Comparison {
        let has_same_origin = without_content(self.digest) == without_content(other);
        let has_same_content = self.digest & CONTENT == other & CONTENT;
        let is_request = self.is_of_request();
        match (has_same_origin, has_same_content) {
            (true, true) if is_request => Comparison::Same,
            (true, _) => Comparison::Different,
            (false, true) if is_request => Comparison::OtherCommand,
            (false, true) => Comparison::Same,
            (false, false) => Comparison::Unknown,
        }
    }
}

/// The digest of an HTTP request that `command` serves. `sent` is a hash of what the client has sent. `form` is a hash
/// of the route and of the way in which `sent` is computed.
pub(crate) fn request_digest(command: &str, form: u64, sent: u64) -> u64 {
    let origin = xxh3_64_with_seed(command.as_bytes(), form);
    let content = xxh3_64_with_seed(&sent.to_le_bytes(), form);
    OF_REQUEST | origin & ORIGIN | content & CONTENT
}

/// The part of `digest` that does not depend on the payload.
pub(crate) const fn without_content(digest: u64) -> u64 {
    digest & !CONTENT
}

/// Decodes a payload, and hashes it anew. It is called only if the hashes of a retry are not the recorded ones, and
/// gets the [stored shapes](super::stored_shapes) of the command.
pub(crate) type Rehash<'a> = &'a (dyn Fn(&[Shape]) -> Vec<Rehashed> + Sync);

/// The hashes of a command as this node reads it.
pub(crate) struct Rehashed {
    pub(crate) hashes: PayloadHashes,
    pub(crate) former: FormerHashes,
}

/// The hashes that an earlier release may have recorded.
pub(crate) struct FormerHashes {
    /// The hash of the payload's bytes, in its own shape and in each stored one that means the same command.
    pub(crate) exact: Vec<u64>,
    /// The [`Format::digest`](catga_vocabulary::Format::digest), which earlier releases of Catga have recorded.
    pub(crate) digest: u64,
    /// The recorded digest includes one of these hashes of the [order](crate::command::payload_order) of elements.
    pub(crate) orders: [u64; 3],
}

impl FormerHashes {
    /// True if an effect has these hashes, in plain form or keyed with `secret`. `digest` is that of the effect, and
    /// `has_exact` tells whether it has an exact hash.
    pub(super) fn are_recorded(
        &self,
        secret: Option<HashKey>,
        digest: u64,
        has_exact: impl Fn(u64) -> bool,
    ) -> bool {
        let plain_and_keyed =
            |hash: u64| [hash].into_iter().chain(secret.map(|key| key.hash([hash]) as u64));
        self.exact.iter().copied().flat_map(plain_and_keyed).any(has_exact)
            || plain_and_keyed(self.digest.max(1)).any(|own| self.orders.contains(&(own ^ digest)))
    }
}
