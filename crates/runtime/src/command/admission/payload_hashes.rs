use catga_core::{Format, payload_hash};

/// Decodes the payload of a retry whose bytes are not the recorded ones.
pub(crate) type InspectPayload<'a> = &'a (dyn Fn() -> PayloadShape + Sync);

/// What only the type of a command tells about its payload.
pub(crate) struct PayloadShape {
    /// True if equal commands may have different payloads, since a map or set has no fixed order.
    pub(crate) has_unordered_data: bool,
    /// The [order](crate::command::payload_order::list_order) that this build records, and that of earlier ones.
    pub(crate) orders: [u64; 2],
}

/// The digest that an effect records. Peers send the plain one, so that a leader of any build can compare it.
pub(crate) const fn with_order(digest: u64, order: u64) -> u64 {
    if digest == 0 { 0 } else { digest ^ order }
}

/// Distinguishes a retry from another command under the same id or key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PayloadHashes {
    /// The hash of the payload's bytes.
    pub(crate) exact: u64,
    /// Equal for payloads that differ only in the order of their elements; never zero for a command.
    pub(crate) digest: u64,
}

impl PayloadHashes {
    pub(crate) fn of<F: Format>(payload: &[u8]) -> Self {
        Self { exact: payload_hash(payload), digest: F::digest(payload).max(1) }
    }

    /// The hashes of a payload of unknown format, which is retried byte for byte.
    pub(crate) fn of_bytes(payload: &[u8]) -> Self {
        Self { exact: payload_hash(payload), digest: 0 }
    }
}
